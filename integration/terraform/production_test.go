package terraform_test

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"ursula/integration/lib/harness"
	"ursula/integration/lib/testtier"
)

// machines are the resources that start, end or readdress a machine when they change.
func machines(changes []string) []string {
	return slices.DeleteFunc(slices.Clone(changes), func(change string) bool {
		return !strings.Contains(change, "aws_autoscaling_group") && !strings.Contains(change, "aws_launch_template") &&
			!strings.Contains(change, "aws_network_interface") && !strings.Contains(change, "aws_eip")
	})
}

// TestProduction applies the example production. The last subtest takes the cluster down.
func TestProduction(t *testing.T) {
	t.Parallel()
	aws := newAccount(t)
	w := open(t, "examples/production", aws.url)
	w.release("0.9.0", os.Getenv(harness.BinaryVar))
	aws.failFirstLaunches()
	w.apply()

	t.Run("price", func(t *testing.T) {
		price, _, _ := strings.Cut(w.run("output", "-raw", "price"), " ")
		if row := "| `m8gd.large` | 2 | 8 GiB | 118 GB | $0.1153 | " + price + " |"; !strings.Contains(read(t, "docs/reference/aws.md"), row) {
			t.Errorf("docs/reference/aws.md does not have %s", row)
		}
	})
	state := w.state()
	t.Run("settings", func(t *testing.T) { testSettings(t, state) })
	t.Run("role", func(t *testing.T) { testRole(t, state) })
	t.Run("stop times", func(t *testing.T) { testStopTimes(t, state) })
	t.Run("no secret in the state", func(t *testing.T) {
		state, err := os.ReadFile(filepath.Join(w.dir, "terraform.tfstate"))
		if err != nil {
			t.Fatal(err)
		}
		token, _, _ := strings.Cut(strings.TrimPrefix(aws.secret("ursula/tokens"), "# ursula_"), "\n")
		for _, secret := range []string{token, aws.secret("ursula/url-key")} {
			if len(secret) != 43 || strings.Contains(string(state), secret) {
				t.Errorf("the secret %q is not random, or is in the state", secret)
			}
		}
	})
	t.Run("changes", func(t *testing.T) { testChanges(t, w.in(t), aws) })
	t.Run("switches", func(t *testing.T) { testSwitches(t, w.in(t), aws) })
	t.Run("first boot", func(t *testing.T) { testFirstBoot(t, w.dir, state) })
	t.Run("destroy", func(t *testing.T) { testDestroyKeepsTheData(t, w.in(t)) })
}

// testChanges looks at what each later change would do.
func testChanges(t *testing.T, w *workspace, aws *account) {
	t.Run("none, with a newer image and another zone at AWS", func(t *testing.T) {
		aws.publishImage("ami-0bbbbbbbbbbbbbbbb")
		aws.offerIn("eu-west-1b", "eu-west-1c", "eu-west-1d", "eu-west-1e")
		w.in(t).settled()
	})

	t.Run("a node more", func(t *testing.T) {
		changes := w.in(t).plan("-var", "nodes={a=0,b=1,c=2,d=0}")
		for _, change := range changes {
			// Both list all nodes.
			listed := change == "update module.nodes.aws_s3_object.cluster" || change == "update module.telemetry.aws_cloudwatch_dashboard.this"
			if !listed && !strings.HasPrefix(change, "create ") {
				t.Error(change)
			}
		}
		if created := machines(changes); len(created) != 4 {
			t.Errorf("a node is a group, a template, an interface and an address, not %q", created)
		}
	})

	t.Run("backends", func(t *testing.T) {
		changes := w.in(t).plan("-var", `backends=["10.1.0.0/16"]`)
		for _, change := range changes {
			if !strings.HasPrefix(change, "create ") || strings.Contains(change, "module.nodes.") {
				t.Error(change)
			}
		}
		for _, created := range []string{
			`module.internal_load_balancer[0].aws_lb_target_group_attachment.node["c"]`,
			`module.network.aws_vpc_security_group_ingress_rule.backends["10.1.0.0/16"]`,
			`module.telemetry.aws_cloudwatch_metric_alarm.endpoint["internal-unreachable"]`,
		} {
			if !slices.Contains(changes, "create "+created) {
				t.Errorf("%s is not among %q", created, changes)
			}
		}
	})

	t.Run("another version", func(t *testing.T) {
		testtier.LongOnly(t) // TestUpgradeFromRelease applies one
		changes := w.in(t).plan("-var", "dist="+w.build("next", "0.10.0"))
		if touched := machines(changes); len(touched) > 0 {
			t.Errorf("machines are touched: %q", touched)
		}
		if !slices.Contains(changes, "update module.nodes.aws_s3_object.cluster") {
			t.Errorf("the nodes do not hear of it: %q", changes)
		}
	})

	t.Run("tokens of an issuer without a policy", func(t *testing.T) {
		w.in(t).refuses([]string{"-var", "issuer=https://id.example.com", "-var", "audience=streams"}, "issuer needs policy")
	})

	t.Run("tokens of an issuer, and a policy", func(t *testing.T) {
		write(t, filepath.Join(w.dir, "policy.toml"), "[[public]]\nstreams = ['news/']\n")
		changes := w.in(t).plan("-var", "issuer=https://id.example.com", "-var", "audience=streams", "-var", "policy=policy.toml",
			"-var", `auth_settings={"auth-audience-claim"="client_id"}`)
		want := []string{`create module.nodes.aws_s3_object.file["policy.toml"]`, "update module.nodes.aws_s3_object.cluster"}
		if slices.Sort(changes); !slices.Equal(changes, want) {
			t.Errorf("it changes %q, want %q", changes, want)
		}
	})

	t.Run("without the compressed SSE of terraform.tfvars.example", func(t *testing.T) {
		testtier.LongOnly(t) // the issuer's plan also changes only settings
		changes := w.in(t).plan("-var", "compress_sse=false")
		if want := []string{"update module.nodes.aws_s3_object.cluster"}; !slices.Equal(changes, want) {
			t.Errorf("it changes %q, want %q", changes, want)
		}
	})

	t.Run("another number of backups", func(t *testing.T) {
		testtier.LongOnly(t) // the issuer's plan also changes only settings
		changes := w.in(t).plan("-var", "backup_keep=3")
		if want := []string{"update module.nodes.aws_s3_object.cluster"}; !slices.Equal(changes, want) {
			t.Errorf("it changes %q, want %q", changes, want)
		}
	})

	t.Run("no scheduled backups", func(t *testing.T) {
		changes := w.in(t).plan("-var", "backup_interval=0")
		if len(machines(changes)) > 0 || !slices.Contains(changes, `delete module.telemetry.aws_cloudwatch_metric_alarm.health["backup-overdue-a"]`) {
			t.Errorf("turning them off touches machines, or leaves the alarms: %q", changes)
		}
	})

	t.Run("a newer image that was asked for", func(t *testing.T) {
		changes := w.in(t).plan("-replace", "module.nodes.terraform_data.image")
		if touched := machines(changes); len(touched) != 6 || slices.ContainsFunc(touched, func(c string) bool { return !strings.HasPrefix(c, "update ") }) {
			t.Errorf("templates and groups learn of it, and no machine ends: %q", touched)
		}
	})
}
