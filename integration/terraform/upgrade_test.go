package terraform_test

import (
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"ursula/integration/lib/harness"
	"ursula/integration/lib/testtier"
)

// keepUnprotected has the required inputs with the values that change nothing in a deployment that
// did not set them.
const keepUnprotected = "version_days = null\nbackup_interval = \"0\"\n"

// TestUpgradeFromRelease deploys the modules of release 0.2, and goes on with today's. The
// guards must work on that state, before any apply of today's modules.
func TestUpgradeFromRelease(t *testing.T) {
	testtier.LongOnly(t)
	t.Parallel()
	aws := newAccount(t)
	w := prepare(t, "examples/production", aws.url)
	w.shell(`git -C "$1" archive "$3" terraform | tar -x -C "$2"`, source(t), w.top, harness.Commit("0.2"))
	write(t, filepath.Join(w.dir, "policy.toml"), "[[public]]\nstreams = ['news/']\n")
	write(t, filepath.Join(w.dir, "terraform.tfvars"), "domain = \"streams.example.com\"\nedges = true\nlambda = true\npolicy = \"policy.toml\"\n"+keepUnprotected)
	w.attachProvider()
	w.run("init", "-backend=false")
	w.apply()
	versioning := "/" + aws.bucket() + "?versioning"
	aws.s3(http.MethodPut, versioning, "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>")

	w.copyModules()
	w.run("init", "-backend=false")
	t.Run("guards", func(t *testing.T) { testGuards(t, w.in(t)) })
	t.Run("order", func(t *testing.T) { testUpgradeOrder(t, w.in(t)) })
	if got := aws.s3(http.MethodGet, versioning, ""); !strings.Contains(got, "<Status>Enabled<") {
		t.Errorf("the owner enabled versioning by hand, and now it is %s", got)
	}
}

// testGuards plans mistakes that would replace machines or the bucket.
func testGuards(t *testing.T, w *workspace) {
	w.refuses([]string{"-var", `zones=["eu-west-1b","eu-west-1c","eu-west-1a"]`}, "zones cannot move subnet 0 from eu-west-1a to eu-west-1b")
	w.refuses([]string{"-var", "name=other"}, "Instance cannot be destroyed")
	w.refuses([]string{"-var", "nodes={a=1,b=2,c=0}"}, "Node a cannot move to another subnet")

	// The inputs of the first apply are forgotten.
	forgotten := filepath.Join(w.top, "forgotten.tfvars")
	write(t, forgotten, "policy = null\nnodes = { a = 0 }\n")
	w.refuses([]string{"-var-file", forgotten}, "this plan would remove it", "nodes lacks b, c")

	override := filepath.Join(w.dir, "test_override.tf")
	write(t, override, `module "network" { cidr = "10.43.0.0/16" }`)
	w.refuses(nil, "cidr cannot change from 10.42.0.0/16")
	write(t, override, `provider "aws" { region = "eu-central-1" }`)
	w.refuses(nil, "The cluster is in eu-west-1, and the provider's region is eu-central-1")
	if err := os.Remove(override); err != nil {
		t.Fatal(err)
	}

	group := `module.nodes.aws_autoscaling_group.node["b"]`
	w.run("taint", group)
	w.refuses(nil, "The Auto Scaling group ursula-b exists", "terraform untaint")
	w.run("untaint", group)
}

// testUpgradeOrder upgrades the program as docs/operate/aws-changes.md says, after an attempt in
// one step.
func testUpgradeOrder(t *testing.T, w *workspace) {
	if err := os.RemoveAll(filepath.Join(w.top, "dist")); err != nil {
		t.Fatal(err)
	}
	w.build("dist", "0.10.0")
	w.refuses(nil, "Edges and the Lambda must run 0.10.0 before the nodes")

	const cluster = "module.nodes.aws_s3_object.cluster"
	changes, steps := w.parse(w.shell("export TF_CLI_ARGS_apply='-auto-approve -json -parallelism=30'\n" + commands(t, "Upgrade")[1]))
	testOrder(t, steps, "update_complete "+service, "create_start module.edge[0].aws_s3_object.version")
	testOrder(t, steps, "update_complete "+service, "update_start "+cluster)
	testOrder(t, steps, "update_complete module.lambda[0].aws_lambda_function.this", "update_start "+cluster)

	versioned := []string{"module.nodes.aws_s3_object.program[0]", "module.lambda[0].aws_s3_object.zip", "module.edge[0].aws_ecs_task_definition.this"}
	for _, change := range changes {
		if action, address, _ := strings.Cut(change, " "); action != "create" && action != "update" && !slices.Contains(versioned, address) {
			t.Errorf("the upgrade does this: %s", change)
		}
		if strings.Contains(change, " module.storage.aws_s3_") {
			t.Errorf("the upgrade changes the bucket: %s", change)
		}
	}
	w.settled()
}
