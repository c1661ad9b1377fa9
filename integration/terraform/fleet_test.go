package terraform_test

import (
	"encoding/json"
	"encoding/xml"
	"fmt"
	"net/http"
	"net/netip"
	"net/url"
	"path"
	"strconv"
	"strings"

	"ursula/integration/lib/testtier"
)

// instance is the machine of a node.
type instance struct {
	*host
	id, address string
}

// launch boots the machines that moto's Auto Scaling groups have got.
func (c *cloud) launch() {
	var described struct {
		Groups []struct {
			Name     string `xml:"AutoScalingGroupName"`
			Instance string `xml:"Instances>member>InstanceId"`
		} `xml:"DescribeAutoScalingGroupsResult>AutoScalingGroups>member"`
	}
	if err := xml.Unmarshal(c.aws.query("autoscaling", url.Values{"Action": {"DescribeAutoScalingGroups"}}), &described); err != nil {
		c.t.Fatal(err)
	}
	for _, group := range described.Groups {
		node := strings.TrimPrefix(group.Name, "ursula-")
		c.mu.Lock()
		running, suspended := c.instances[node], c.suspended[group.Name]
		c.mu.Unlock()
		switch {
		case running == nil && !suspended:
			c.boot(node, group.Instance)
		case running != nil && running.id != group.Instance:
			c.t.Fatalf("node %s has lost its machine %s", node, running.id)
		}
	}
}

// boot runs a node's user data on a new machine.
func (c *cloud) boot(node, id string) {
	address := c.find(`module.nodes.aws_network_interface.node["` + node + `"]`).text("private_ip")
	as := c.role(c.find("module.nodes.aws_iam_instance_profile.node").text("role"))
	m := &instance{c.addHost(node, netip.MustParseAddr(address), as), id, address}
	const configs = "module.telemetry.aws_s3_object.collector"
	c.collect(m.host, as, c.find(configs+`["collector.yaml"]`).text("content"), c.find(configs+`["agent.json"]`).text("content"))
	if !testtier.IsLong() {
		m.run(`install "$1" /usr/bin/aws`, source(c.t, "integration/terraform/testdata/s3-cp.sh"))
	}
	m.start("bash", "-c", userData(c.t, c.state, node))
	c.mu.Lock()
	defer c.mu.Unlock()
	c.instances[node] = m
}

func (c *cloud) suspend(group string, suspended bool) {
	c.mu.Lock()
	c.suspended[group] = suspended
	c.mu.Unlock()
	c.events <- c.launch
}

// instance returns a running machine, or nil.
func (c *cloud) instance(id string) *instance {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, m := range c.instances {
		if m.id == id {
			return m
		}
	}
	return nil
}

// terminate ends a machine after its lifecycle hook, with a metadata service on its loopback.
func (c *cloud) terminate(id string) {
	m := c.instance(id)
	if m == nil {
		c.t.Fatalf("there is no machine %q to terminate", id)
	}
	const metadata = "127.0.0.1:8169"
	m.serve(metadata, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprint(w, map[string]string{"token": "token", "instance-id": id, "target-lifecycle-state": "Terminated"}[path.Base(r.URL.Path)])
	}))
	m.run(`set -a; . /etc/ursula/machine.env; bash /usr/lib/ursula/boot/terminate.sh "$1"`, "http://"+metadata)
	c.lose(m)
	c.launch()
}

// lose takes a machine away with its disk. The next launch replaces it.
func (c *cloud) lose(m *instance) {
	m.powerOff()
	c.mu.Lock()
	delete(c.instances, m.name)
	delete(c.collectors, m.name)
	c.mu.Unlock()
	c.aws.query("autoscaling", url.Values{"Action": {"TerminateInstanceInAutoScalingGroup"}, "InstanceId": {m.id}, "ShouldDecrementDesiredCapacity": {"false"}})
}

// invocation is the result of a command of Systems Manager.
type invocation struct{ Status, StandardOutputContent, StandardErrorContent string }

func (c *cloud) sendCommand(w http.ResponseWriter, r *http.Request) {
	var input struct {
		InstanceIDs []string
		Parameters  struct{ Commands []string }
	}
	_ = json.Unmarshal(peek(r), &input)
	m := c.instance(strings.Join(input.InstanceIDs, ","))
	if m == nil {
		http.Error(w, `{"__type": "InvalidInstanceId"}`, http.StatusBadRequest)
		return
	}
	var stdout, stderr strings.Builder
	cmd, status := m.command(strings.Join(input.Parameters.Commands, "\n")), "Success"
	if cmd.Stdout, cmd.Stderr = &stdout, &stderr; cmd.Run() != nil {
		status = "Failed"
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	fmt.Fprintf(w, `{"Command": {"CommandId": "%036d"}}`, len(c.invocations))
	c.invocations = append(c.invocations, invocation{status, stdout.String(), stderr.String()})
}

func (c *cloud) getCommandInvocation(w http.ResponseWriter, r *http.Request) {
	var input struct{ CommandID string }
	_ = json.Unmarshal(peek(r), &input)
	c.mu.Lock()
	defer c.mu.Unlock()
	if i, err := strconv.Atoi(input.CommandID); err == nil && i < len(c.invocations) {
		_ = json.NewEncoder(w).Encode(c.invocations[i])
		return
	}
	http.Error(w, `{"__type": "InvocationDoesNotExist"}`, http.StatusBadRequest)
}
