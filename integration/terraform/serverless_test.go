package terraform_test

import (
	"encoding/json"
	"fmt"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"ursula/integration/lambda"
	"ursula/integration/lib/harness"
)

// deployEdge starts a task with a program in the place of its image. Like ECS, it stops the
// previous task once the new one is healthy.
func (c *cloud) deployEdge(program string) {
	task := c.find("module.edge[0].aws_ecs_task_definition.this")
	var containers []struct {
		Name        string
		Command     []string
		Environment []struct{ Name, Value string }
	}
	if err := json.Unmarshal([]byte(task.text("container_definitions")), &containers); err != nil {
		c.t.Fatal(err)
	}
	address, as := c.freeAddress(), c.role(task.text("task_role_arn"))
	h := c.addHost("edge", address, as)
	for _, container := range containers {
		// Fargate and the image set these variables.
		command := []string{"env", "AWS_REGION=" + region, "URSULA_DATA=/var/lib/ursula", "URSULA_LISTEN=:4437"}
		for _, variable := range container.Environment {
			if command = append(command, variable.Name+"="+variable.Value); variable.Name == "AOT_CONFIG_CONTENT" {
				c.collect(h, as, variable.Value)
			}
		}
		if container.Name == "edge" {
			h.start(append(append(command, program), container.Command...)...)
		}
	}
	group := c.find(service).block("load_balancer")["target_group_arn"].(string)
	c.balancer.register(group, address.String())
	c.balancer.await(group, address.String(), "healthy")
	c.stopEdge()
	c.stopEdge = func() {
		c.balancer.deregister(group, address.String())
		h.powerOff()
	}
}

// deployFunction starts an instance of the function, which gets all later events.
func (c *cloud) deployFunction(program string) {
	const api = "127.0.0.1:9001"
	function, runtime := c.find("module.lambda[0].aws_lambda_function.this"), lambda.NewRuntime()
	h := c.addHost("function", c.freeAddress(), c.role(function.text("role")))
	h.env = append(h.env, "AWS_LAMBDA_RUNTIME_API="+api, "AWS_REGION="+region, "AWS_LAMBDA_FUNCTION_NAME="+function.text("function_name"))
	for name, value := range function.block("environment")["variables"].(map[string]any) {
		h.env = append(h.env, fmt.Sprint(name, "=", value))
	}
	h.serve(api, runtime)
	h.start(program)
	select {
	case <-runtime.Ready:
	case <-time.After(harness.Timeout):
		c.t.Fatal("the function does not start")
	}
	group := c.find("module.lambda[0].aws_lb_target_group.this")
	c.balancer.registerFunction(group.text("arn"), lambda.Balancer{Runtime: runtime, Multi: group.Values["lambda_multi_value_headers_enabled"] == true})
	c.mu.Lock()
	defer c.mu.Unlock()
	c.functionURL = lambda.FunctionURL{Runtime: runtime}
}

// buildFunction returns the function of a source tree.
func buildFunction(t *testing.T, tree string) string {
	t.Helper()
	program := filepath.Join(t.TempDir(), "bootstrap")
	cmd := exec.CommandContext(t.Context(), "go", "-C", tree, "build", "-buildvcs=false", "-tags", "lambda.norpc", "-ldflags", "-s -w", "-o", program, "./cmd/ursula-lambda")
	if said, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, said)
	}
	return program
}
