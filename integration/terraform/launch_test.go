package terraform_test

import (
	"net/http"
	"path/filepath"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"

	"ursula/integration/lib/testtier"
)

// mockCLI plays the AWS CLI and the clock. The group has a machine from the second READY on.
const mockCLI = `now=0
date() { echo "$now"; }
sleep() { now=$((now + $1)); }
aws() {
    [ "$now" != "${BROKEN:-}" ] || return 127
    [ "$2" = describe-auto-scaling-groups ] || { echo "no capacity"; return; }
    echo arn:ours
    if [ "$now" -ge "$READY" ]; then echo InService; else echo Pending; fi
}
GROUP=ursula-a ARN=arn:ours REGION=eu-west-1 TIMEOUT=60
`

func TestAwaitMachine(t *testing.T) {
	const explain = "aws autoscaling describe-scaling-activities --region eu-west-1 --auto-scaling-group-name ursula-a"
	for _, c := range []struct {
		name, variables string
		fails           bool
		prints          []string // a line each
	}{
		{"launched", "READY=0", false, nil},
		{"retried", "READY=30", false, []string{"no capacity"}},
		{"refused", "READY=999", true, []string{"no capacity", explain}},
		{"a request fails", "READY=999 BROKEN=20", true, []string{"no capacity", explain}},
		{"no CLI", "BROKEN=0", false, []string{explain}},
		{"another account", "READY=0 ARN=arn:other", false, []string{explain}},
	} {
		t.Run(c.name, func(t *testing.T) {
			w := &workspace{t: t, dir: t.TempDir(), env: isolated(unreachable)}
			out, err := w.tryShell(`sh -c "$1"`, mockCLI+c.variables+"\n"+read(t, "terraform/modules/nodes/await-machine.sh"))
			want := regexp.MustCompile("^.*" + strings.Join(c.prints, ".*\n.*") + ".*$")
			if (err != nil) != c.fails || !want.MatchString(out) {
				t.Errorf("got %v and %q, want failure=%t and %q", err, out, c.fails, c.prints)
			}
		})
	}
}

// TestRefusedLaunches has EC2 refuse all machines, until the user has chosen another instance type.
func TestRefusedLaunches(t *testing.T) {
	testtier.LongOnly(t)
	t.Parallel()
	const target = "-target=module.nodes"
	aws := newAccount(t)
	aws.failFirstLaunches()
	var launches atomic.Bool
	instances := regexp.MustCompile(`(?s)<Instances>.*?</Instances>|<reservationSet>.*</reservationSet>`)
	w := open(t, "examples/production", aws.intercept(func(_ string, response []byte) []byte {
		if launches.Load() {
			return response
		}
		return instances.ReplaceAll(response, nil)
	}))
	write(t, filepath.Join(w.top, "terraform/modules/nodes/test_override.tf"), "locals { launch_seconds = 0 }")
	refused := func(args ...string) {
		t.Helper()
		launches.Store(false)
		out, err := w.try(append([]string{"apply", "-auto-approve", "-json", target}, args...)...)
		if err == nil || !strings.Contains(errorsOf(out), "do not have sufficient capacity") {
			t.Fatalf("the apply does not fail with AWS's reason: %v\n%s", err, errorsOf(out))
		}
	}
	refused()
	w.plan(target, "-var", "nodes={x=0}") // nodes without machines can go

	launches.Store(true)
	changes, steps := w.apply(target, "-var", "instance_type=m8gd.medium")
	for _, change := range machines(changes) {
		if !strings.HasPrefix(change, "update ") {
			t.Errorf("the second apply does this: %s", change)
		}
	}
	testOrder(t, steps, `update_complete module.nodes.aws_autoscaling_group.node["a"]`, `create_complete module.nodes.terraform_data.launch["a"]`)

	// The successor of all nodes gets no machine, so they must stay.
	for _, node := range []string{"a", "b", "c"} {
		aws.s3(http.MethodPut, "/"+aws.bucket()+"/deploy/nodes/"+node+".json",
			`{"disk": "1", "member_list": 3, "members": {"a": {"state": "active"}, "b": {"state": "active"}, "c": {"state": "active"}}}`)
	}
	refused("-var", "nodes={a=0,b=1,c=2,x=0}", "-var", `leaving=["a","b","c"]`)
	launches.Store(true)
	w.refuses([]string{target, "-var", "nodes={x=0}"}, "nodes lacks a, b, c", "have not joined: x")
	takeDown(w)
}
