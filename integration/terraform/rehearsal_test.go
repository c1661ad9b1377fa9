package terraform_test

import (
	"context"
	"fmt"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"ursula/integration/lib/harness"
	"ursula/integration/lib/testtier"
	"ursula/integration/lib/wire"
	"ursula/integration/manual"
)

// testRehearsal runs a new deployment with an edge and the function, checks it, and crashes a node.
func testRehearsal(t *testing.T, w *workspace, aws *account, state []resource) {
	r := rehearse(t, w, aws, state, os.Getenv(harness.BinaryVar), buildFunction(t, source(t)))
	r.drive()
	r.awaitHealthy() // check.sh would wait too, at a higher cost
	r.check()
	r.readThroughTheFunction()
	r.crash(r.instances["a"])
	r.load.Finish()
}

// TestProductionOverTime deploys the modules and programs of the last release.
// Under load, it upgrades both, replaces every machine, and recovers from the loss
// of two, all by the manual.
func TestProductionOverTime(t *testing.T) {
	testtier.LongOnly(t)
	t.Parallel()
	from := harness.LastRelease().Name
	aws, released := newAccount(t), harness.Source(t, from)
	program := harness.Release(t, from)
	w := prepare(t, "examples/production", aws.url)
	w.shell(`cp -r "$1/terraform" "$2"`, released, w.top)
	write(t, filepath.Join(w.dir, "terraform.tfvars"), "domain = \"streams.example.com\"\nedges = true\nlambda = true\n"+keepUnprotected)
	w.release("0.9.0", program)
	w.attachProvider()
	w.run("init", "-backend=false")
	w.apply()

	r := rehearse(t, w, aws, w.state(), program, buildFunction(t, released))
	r.drive()
	r.awaitHealthy()
	r.upgrade()
	r.check()
	r.replaceMachines()
	r.recoverFromOneDisk()
	r.check()
	r.readThroughTheFunction()
	r.load.Finish()
}

// check runs check.sh, which must skip nothing.
func (r *rehearsal) check() {
	// Only a long run waits for half a minute to see that silent connections survive.
	quick := testtier.Scale(`ursula() { command ursula "$@" --idle 0; }; export -f ursula; `, "")
	r.operate(quick+"terraform/check.sh terraform/examples/production", func(line string) {
		if strings.HasPrefix(line, "skip") || strings.Contains(line, r.token) {
			r.t.Errorf("check.sh says: %s", line)
		}
		if regexp.MustCompile(`^ok +streams`).MatchString(line) {
			// The next lines look for this step's stream in S3.
			r.flush()
		}
	})
}

// readThroughTheFunction reads a message that the load balancer would not take from a function, and
// waits for a segment of the function in X-Ray.
func (r *rehearsal) readThroughTheFunction() {
	client, message := wire.Patient{Client: r.client()}, `["`+strings.Repeat("x", 1<<20)+`"]`
	if reply, err := client.Create(r.t.Context(), "large", []byte(message), wire.Type("application/json")); err != nil || !reply.OK() {
		r.t.Fatalf("%v, %v", reply, err)
	}
	if reply, err := client.Do(r.t.Context(), http.MethodGet, "large?offset=-1&max_bytes=1000", nil); err != nil || string(reply.Body) != message {
		r.t.Errorf("a large message: status %d, %d bytes, %v", reply.Status, len(reply.Body), err)
	}
	trace := fmt.Sprintf("%08x%024x", time.Now().Unix(), time.Now().UnixNano())
	harness.Await(r.t, func(ctx context.Context) error {
		reply, err := client.Do(ctx, http.MethodGet, "driven/0?offset=-1&max_bytes=7", nil, wire.Field{Name: "traceparent", Value: "00-" + trace + "-00f067aa0ba902b7-01"})
		if harness.Sleep(ctx, time.Second); string(reply.Body) != "line 0\n" || !r.traces.hasSegment("1-"+trace[:8]+"-"+trace[8:]) {
			return fmt.Errorf("no traced read of the function: %v, %v", reply, err)
		}
		return nil
	})
}

// crash kills a node, and delays its restart until the load balancer has noticed.
func (r *rehearsal) crash(m *instance) {
	m.run(`kill -STOP "$(</run/ursula.supervisor)"; kill -KILL "$(</run/ursula.pid)"`)
	r.balancer.await(r.nodeGroup(), m.address, "unhealthy")
	r.load.AwaitProgress()
	m.run(`kill -CONT "$(</run/ursula.supervisor)"`)
	r.awaitHealthy()
}

// upgrade applies today's modules and programs. No machine may end, and the tokens stay.
func (r *rehearsal) upgrade() {
	program, tokens := os.Getenv(harness.BinaryVar), r.aws.secret("ursula/tokens")
	r.w.shell(`find "$1/terraform" -name '*.tf' -delete`, r.w.top)
	r.w.copyModules()
	r.w.release("0.10.0", program)
	r.w.run("init", "-backend=false")
	for command := range strings.Lines(commands(r.t, "Upgrade")[1]) {
		changes, _ := r.w.parse(r.w.shell("export TF_CLI_ARGS_apply='-auto-approve -json -parallelism=30'\n" + command))
		r.t.Logf("%s%s", command, strings.Join(changes, "\n"))
		for _, change := range machines(changes) {
			if !strings.HasPrefix(change, "update ") {
				r.t.Errorf("the upgrade does this: %s", change)
			}
		}
		r.update(r.w.state())
		if strings.Contains(command, "-target") {
			r.deployFunction(buildFunction(r.t, source(r.t)))
			r.deployEdge(program)
		}
	}
	for _, m := range r.instances {
		for _, unit := range []string{"ursula", "ursula-agent"} {
			m.await(`cmp "/proc/$(<"/run/$1.pid")/exe" "$2"`, unit, program)
		}
	}
	r.awaitHealthy()
	r.w.settled()
	if r.aws.secret("ursula/tokens") != tokens {
		r.t.Error("the upgrade changed the tokens")
	}
}

// runbook returns the first commands of a section of the runbooks.
func (r *rehearsal) runbook(heading string) string {
	return manual.Read(r.t, "docs/operate/aws-runbooks.md").Section(heading)[0].Text
}

func (r *rehearsal) replaceMachines() {
	before := maps.Clone(r.instances)
	r.operate(r.runbook("Replace the machines"), func(string) {})
	for node, old := range before {
		if now := r.instances[node]; now == nil || now == old {
			r.t.Fatalf("node %s has no new machine", node)
		}
	}
	r.awaitHealthy()
}

// recoverFromOneDisk loses two machines. Between the losses each writer needs the survivor for an
// append, so its disk has everything that was acknowledged.
func (r *rehearsal) recoverFromOneDisk() {
	r.lose(r.instances["a"])
	r.load.AwaitProgress()
	r.lose(r.instances["b"])
	r.launch()
	for _, node := range []string{"a", "b"} {
		r.instances[node].await("grep step=wait /var/log/ursula-agent.log")
	}
	r.balancer.await(r.nodeGroup(), r.instances["c"].address, "unhealthy")
	r.t.Log(r.instances["c"].run(r.runbook("Most machines are lost at once")))
	r.awaitHealthy()
}
