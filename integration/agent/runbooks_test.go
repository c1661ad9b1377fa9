package agent

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"

	"ursula/integration/lib/harness"
	"ursula/integration/lib/testtier"
	"ursula/integration/lib/wire"
	"ursula/integration/manual"
)

// runbook returns the shell blocks of a section of docs/operate/aws-runbooks.md.
func runbook(t *testing.T, heading string, blocks int) (scripts []string) {
	t.Helper()
	for _, block := range manual.Read(t, "docs/operate/aws-runbooks.md").Section(heading) {
		if block.Shell() {
			scripts = append(scripts, block.Text)
		}
	}
	if len(scripts) != blocks {
		t.Fatalf("the runbook %q has %d blocks of commands, and the test runs %d", heading, len(scripts), blocks)
	}
	return scripts
}

// streams is how many streams a test writes: enough for every group to have some.
const streams = 9

// append adds text to every stream, and creates those that are missing.
func (d *deployment) append(text string) {
	d.t.Helper()
	client := wire.NewPatient("http://" + d.at["a"].clients)
	for i := range streams {
		name := fmt.Sprint("s", i)
		reply, err := client.Create(d.t.Context(), name, nil)
		if err == nil && reply.OK() {
			reply, err = client.Append(d.t.Context(), name, []byte(text), wire.Producer(text, 0, 0)...)
		}
		if err != nil || !reply.OK() {
			d.t.Fatalf("append to %s: %v, %v", name, reply, err)
		}
	}
}

// expect waits until the nodes are one cluster, and wants every stream to have this content
// on each of them. "" stands for no stream.
func (d *deployment) expect(content string) {
	d.t.Helper()
	d.awaitWhole()
	for node, at := range d.at {
		for i := range streams {
			reply, err := wire.NewPatient("http://"+at.clients).ReadAll(d.t.Context(), fmt.Sprint("s", i))
			if err != nil || content == "" && reply.Status != http.StatusNotFound || content != "" && string(reply.Body) != content {
				d.t.Fatalf("stream s%d on node %s: %v, %v; want %q", i, node, reply, err, content)
			}
		}
	}
}

// replicate returns when every replica has every acknowledged append.
func (d *deployment) replicate() {
	d.t.Helper()
	var admins []string
	for _, at := range d.at {
		admins = append(admins, "http://"+at.admin)
	}
	d.instances["a"].run("ursula ctl cluster verify --secret-file /var/lib/ursula/admin-secret --admin " + strings.Join(admins, ","))
}

// replace launches new machines, and returns when their agents wait for an operator.
func (d *deployment) replace(names ...string) {
	d.t.Helper()
	d.store.age()
	d.launch(names...)
	for _, name := range names {
		await(d.t, func(context.Context) error { return d.instances[name].said("level=ERROR", "alarm") })
	}
}

// crash loses machines with their disks.
func (d *deployment) crash(names ...string) {
	for _, name := range names {
		d.instances[name].lose()
	}
}

// kept wants so many old data directories with a journal on a machine.
func (m *instance) kept(want int) {
	m.t.Helper()
	if journals, _ := filepath.Glob(filepath.Join(m.disk(), "previous", "*", "journal")); len(journals) != want {
		m.t.Errorf("node %s keeps %q, want %d old directories", m.name, journals, want)
	}
}

// TestRunbooksAfterLosses takes one cluster through the loss of two disks, a take-down and the
// loss of all disks. The flush interval is five minutes, so recent appends are on the disks only.
func TestRunbooksAfterLosses(t *testing.T) {
	testtier.In(t, testtier.Terraform)
	harness.Parallel(t)
	d := deploy(t, "a", "b", "c")
	d.append("1")
	d.replicate()

	d.crash("a", "b")
	d.replace("a", "b")
	command := runbook(t, "Most machines are lost at once", 1)[0]
	d.instances["a"].refuses(command, "the cluster still has data on node c")
	d.awaitNoQuorum("c")
	d.instances["c"].run(command)
	d.expect("1")
	d.instances["c"].kept(1)
	await(t, func(context.Context) error { // it is refused while a group has an election
		said, err := d.instances["c"].shell(command).CombinedOutput()
		if err != nil && strings.Contains(string(said), "the cluster also has data on") {
			return fmt.Errorf("a repeated recovery: %w: %s", err, said)
		}
		if err != nil || !strings.Contains(string(said), "nothing was changed") {
			t.Errorf("a repeated recovery: %v:\n%s", err, said)
		}
		return nil
	})

	d.append("2")
	var down sync.WaitGroup
	for _, m := range d.instances {
		down.Go(m.terminate)
	}
	down.Wait()
	d.replace("a", "b", "c")
	d.instances["b"].run(runbook(t, "Most machines are lost at once", 1)[0])
	d.expect("12")

	d.append("3")
	d.instances["a"].run(runbook(t, "Go back to a backup", 2)[0]) // flushes
	d.crash("a", "b", "c")
	d.replace("a", "b") // the report of the lost machine c stays in the bucket
	command = runbook(t, "Most machines are lost at once", 1)[0]
	d.instances["a"].refuses(command, "--without c")
	d.instances["a"].run(strings.TrimSpace(command) + " --without c")
	await(t, func(ctx context.Context) error { return d.at["b"].whole(ctx, 2) })
	d.launch("c")
	d.expect("123")
}

// awaitNoQuorum waits until a node has noticed that its peers are gone.
func (d *deployment) awaitNoQuorum(name string) {
	d.t.Helper()
	await(d.t, func(ctx context.Context) error {
		s, err := d.at[name].status(ctx)
		for _, g := range s.Groups {
			if g.Leader != "" {
				err = errors.New("a group still has a leader")
			}
		}
		return err
	})
}

// TestRunbooksOnARunningCluster replaces a cluster whose machines all survive.
func TestRunbooksOnARunningCluster(t *testing.T) {
	testtier.In(t, testtier.Terraform)
	harness.Parallel(t)
	d := deploy(t, "a", "b", "c")
	a, b, backup := d.instances["a"], d.instances["b"], runbook(t, "Go back to a backup", 2)
	d.append("1")
	a.run(backup[0])
	d.append("2")

	before, err := d.at["b"].status(t.Context())
	b.refuses("sudo ursula agent recover", "has a quorum")
	b.refuses(strings.Replace(backup[1], "--force", "", 1), "has a quorum")
	b.refuses(strings.Replace(backup[1], "before-upgrade", "mistyped", 1), "mistyped")
	if after, failed := d.at["b"].status(t.Context()); err != nil || failed != nil || after.Boot != before.Boot {
		t.Fatalf("a refused recovery restarted the node (%v, %v)", err, failed)
	}

	b.run(backup[1])
	d.expect("1")
	d.append("3")

	again := runbook(t, "Start again with nothing", 2)
	retired := regexp.MustCompile(`cold/retired/\S+`).FindString(a.run(again[0]))
	d.expect("")
	d.append("4")

	// A store that lacks objects is refused before any node stops.
	d.store.copyWithoutColdObjects(retired, "cold/retired/broken")
	b.refuses(strings.Replace(again[1], "cold/retired/ID", "cold/retired/broken", 1), "not everything can be restored")
	b.refuses("sudo ursula agent recover --cancel", "no recovery is under way")
	d.expect("4")

	// An error while copying comes after the present objects were retired.
	d.store.change(func(objects map[string]object) {
		old := objects["cold/identity.json"].etag()
		d.store.fails = func(key string) bool {
			id, claimed := objects["cold/identity.json"]
			return claimed && id.etag() != old && strings.HasPrefix(key, retired+"/")
		}
	})
	b.refuses(strings.Replace(again[1], "cold/retired/ID", retired, 1), "the nodes stay stopped")
	d.store.change(func(map[string]object) { d.store.fails = nil })
	b.refuses("sudo ursula agent recover --force", "were moved to")
	said, err := b.shell("sudo ursula agent recover --cancel").CombinedOutput()
	back := regexp.MustCompile(`ursula agent recover --from \S+ --force`).Find(said)
	if err == nil || back == nil {
		t.Fatalf("--cancel: %v:\n%s", err, said)
	}
	b.run("sudo " + string(back))
	d.expect("4")

	b.run(strings.Replace(again[1], "cold/retired/ID", retired, 1))
	d.expect("13")
	for _, m := range d.instances {
		m.kept(4)
	}
}

// copyWithoutColdObjects copies the roots and the other documents of a store.
func (s *roleStore) copyWithoutColdObjects(from, to string) {
	s.change(func(objects map[string]object) {
		for key, o := range maps.Clone(objects) {
			name, ok := strings.CutPrefix(key, from+"/")
			if ok && !strings.HasSuffix(name, ".cold") {
				objects[to+"/"+name] = o
			}
		}
	})
}

// TestRunbooksWithManualSteps runs the procedures that take more than one command.
func TestRunbooksWithManualSteps(t *testing.T) {
	testtier.In(t, testtier.Terraform)
	harness.Parallel(t)
	d := deploy(t, "a", "b", "c")
	b, c, steps := d.instances["b"], d.instances["c"], runbook(t, "Several disks survive", 3)
	c.run("sudo systemctl stop ursula-agent ursula")
	d.append("1") // only a and b have it
	d.crash("a")
	b.run(steps[0])
	c.run("sudo systemctl start ursula-agent")
	d.replace("a")
	c.refuses("sudo ursula agent recover --force", "the cluster also has data on node b")
	if said := c.run(steps[1]); !strings.Contains(said, "/var/lib/ursula/previous/b, last written ") {
		t.Errorf("the confirmation does not date the copy:\n%s", said)
	}
	b.run(steps[2])
	d.expect("1")
	b.kept(1)

	d.append("2")
	b.run(runbook(t, "Go back to a backup", 2)[0]) // flushes
	d.crash("a", "b", "c")
	d.replace("a", "b")
	a, steps := d.instances["a"], runbook(t, "Recover by hand", 2)
	a.run(steps[0])
	await(t, func(context.Context) error { return a.said("streams of its own") })
	a.refuses(". /etc/ursula/machine.env; "+strings.TrimSpace(steps[1])+` --region "$REGION"`, "403")
	d.store.change(func(map[string]object) { d.store.denied = d.store.denied[:len(d.store.denied)-1] })
	a.run("BUCKET=" + bucketName + "; AWS_ACCESS_KEY_ID=" + operatorKey + "\n" + steps[1])
	// This must succeed despite the old member list of c.
	await(t, func(ctx context.Context) error { return d.at["b"].whole(ctx, 2) })
	d.launch("c")
	d.expect("12")
}

// TestDeletingTheIdentityByHand starts an empty cluster only where that hides no streams.
func TestDeletingTheIdentityByHand(t *testing.T) {
	testtier.In(t, testtier.Terraform)
	harness.Parallel(t)
	d := deploy(t, "a")
	startOver := func() {
		d.crash("a")
		d.replace("a")
		d.store.change(func(objects map[string]object) { delete(objects, "deploy/identity.json") })
	}
	await(t, func(context.Context) (err error) {
		d.store.change(func(objects map[string]object) {
			if _, claimed := objects["cold/identity.json"]; !claimed {
				err = errors.New("the store is not claimed")
			}
		})
		return err
	})
	startOver()
	d.expect("")
	d.append("1")
	d.instances["a"].run(runbook(t, "Go back to a backup", 2)[0]) // flushes

	startOver()
	await(t, func(context.Context) error { return d.instances["a"].said("alarm", "data of an earlier cluster") })
	d.instances["a"].run(runbook(t, "Most machines are lost at once", 1)[0])
	d.expect("1")
}
