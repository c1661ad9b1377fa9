package cluster

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"ursula/integration/lib/harness"
	"ursula/integration/lib/s3server"
	"ursula/integration/lib/testtier"
	"ursula/integration/lib/wire"
)

// patient is a cluster whose objects a test damages. It has no cache, so reads show what S3 has.
type patient struct {
	*Cluster
	t       *testing.T
	s3      *s3server.Server
	writers []*scribe
}

func startPatient(t *testing.T, s3 *s3server.Server, config Config) *patient {
	config.S3, config.Args = s3, []string{"--groups", "2", "--cold-cache", "0"}
	p := &patient{Cluster: Start(t, config), t: t, s3: s3}
	p.writers = scribes(t, p.Cluster, 6, 20)
	measure(t, p.writers, 3)
	return p
}

func (p *patient) try(args ...string) (string, error) {
	node := p.Node(1)
	args = slices.Concat([]string{"ctl"}, args)
	if !slices.Contains(args, "verify") && !slices.Contains(args, "copy") {
		args = append(args, "--admin", node.AdminURL(), "--secret-file", node.AdminSecret())
	} else {
		args = slices.Concat(args, []string{"--from", p.Store.Bucket.URL}, p.Store.Bucket.Flags)
	}
	var env []string
	if p.Store != nil {
		env = p.Store.Bucket.Env
	}
	out, err := harness.TryCommand(p.t.Context(), env, args...)
	p.t.Logf("%s:\n%s", args[1:3], out)
	return out, err
}

func (p *patient) ctl(args ...string) string {
	p.t.Helper()
	out, err := p.try(args...)
	if err != nil {
		p.t.Fatal(err)
	}
	return out
}

// keys returns the keys in the store that end with a suffix.
func (p *patient) keys(suffix string) (keys []string) {
	err := fs.WalkDir(os.DirFS(p.Store.Bucket.Dir), ".", func(key string, entry fs.DirEntry, err error) error {
		if err == nil && !entry.IsDir() && strings.HasSuffix(key, suffix) {
			keys = append(keys, key)
		}
		return nil // the nodes may delete meanwhile
	})
	if err != nil || len(keys) == 0 {
		p.t.Fatalf("no keys: %v", err)
	}
	return keys
}

func (p *patient) send(method, key string, body []byte) {
	p.s3.Do(p.t, method, strings.TrimPrefix(p.Store.Bucket.URL, "s3://")+"/"+key, body)
}

// backUpAndCompact makes the backup b, and returns the new objects to which the streams then move.
func (p *patient) backUpAndCompact() (moved []string) {
	doomed := scribesNamed(p.t, p.Cluster, "doomed/", 8)
	measure(p.t, doomed, 1)
	p.ctl("backup", "create", "b")
	old := p.keys(".cold")
	for _, d := range doomed {
		expectAt(p.t, p.Node(1), http.MethodDelete, "/v1/stream/"+d.stream, "", http.StatusNoContent)
	}
	_, _ = p.try("scrub") // it reports that the backup keeps deleted bytes
	return slices.DeleteFunc(p.keys(".cold"), func(key string) bool { return slices.Contains(old, key) })
}

func scribesNamed(t *testing.T, c *Cluster, prefix string, count int) (all []*scribe) {
	for i := range count {
		all = append(all, newScribe(t, c, prefix+string(rune('a'+i)), 20))
	}
	return all
}

// forget restarts the nodes, so that they have no stored bytes in memory.
func (p *patient) forget() {
	for _, node := range p.Nodes() {
		node.Terminate()
		node.Wait(p.t.Context())
		node.Restart()
	}
	if len(p.Nodes()) == 1 {
		return
	}
	// A repair leaves out the members that its node last saw as unreachable.
	harness.Await(p.t, func(ctx context.Context) error {
		status, err := p.Node(1).Status(ctx)
		for _, m := range status.Members {
			if !m.Reachable {
				return fmt.Errorf("node %s is unreachable", m.ID)
			}
		}
		return err
	})
}

func (p *patient) requireWhole() {
	p.t.Helper()
	for _, w := range p.writers {
		w.require(p.t, p.Cluster)
	}
}

func (p *patient) requireSaid(out string, patterns ...string) {
	p.t.Helper()
	for _, pattern := range patterns {
		if !regexp.MustCompile("(?m)" + pattern).MatchString(out) {
			p.t.Errorf("the output lacks %s", pattern)
		}
	}
}

func TestRepairBringsAnEmptiedPrefixBack(t *testing.T) {
	harness.Parallel(t)
	p := startPatient(t, s3server.Start(t, "--versioning-dir", t.TempDir()), Config{Versioned: true})
	p.ctl("backup", "create", "b")
	// The manual's test on MinIO deletes the documents too.
	for _, key := range p.keys(".cold") {
		p.send(http.MethodDelete, key, nil)
	}
	p.writers = append(p.writers, scribesNamed(t, p.Cluster, "later/", 2)...)
	measure(t, p.writers, 2)

	// The backup's tables are lost too, so a dry run cannot see all that the backup needs.
	p.requireSaid(p.ctl("cold", "repair", "--dry-run"), "^would repair: .* from the old versions of s3://", "more may be lacking")
	other := make(chan error)
	go func() { _, err := p.try("cold", "repair"); other <- err }()
	p.requireSaid(p.ctl("cold", "repair"), "nothing is lacking")
	if err := <-other; err != nil {
		t.Error(err)
	}
	p.requireSaid(p.ctl("cold", "verify"), "^backup: b ")
	p.requireWhole()
}

func TestRepairFillsANewPrefixAfterARefusedStart(t *testing.T) {
	testtier.LongOnly(t)
	harness.Parallel(t)
	p := startPatient(t, s3server.Start(t, "--versioning-dir", t.TempDir()), Config{Alone: true, Versioned: true})
	p.ctl("backup", "create", "b")
	node := p.Node(1)
	node.Terminate()
	node.Wait(t.Context())
	for _, key := range slices.Concat(p.keys(".cold"), p.keys(".json")) {
		p.send(http.MethodDelete, key, nil)
	}
	node.RelaunchRefused()
	node.Wait(t.Context())
	p.requireSaid(node.Output(), "identity.json is not there.* start all nodes with another --cold, and then run the repair")

	p.Store.Bucket.URL += "-new"
	change(node, p.Store.Bucket.URL)
	p.requireSaid(p.ctl("cold", "repair"), "^repaired: .* from the old versions of s3://", "nothing is lacking")
	p.requireSaid(p.ctl("cold", "verify"), "^backup: b ")
	p.requireWhole()
}

func TestRepairTakesWhatVerifyFindsFromABackup(t *testing.T) {
	harness.Parallel(t)
	p := startPatient(t, s3server.Start(t), Config{Alone: true})
	for _, key := range p.backUpAndCompact() {
		content, err := os.ReadFile(filepath.Join(p.Store.Bucket.Dir, key))
		if err != nil {
			t.Fatal(err)
		}
		content[10] ^= 1
		p.send(http.MethodPut, key, content)
	}
	out, err := p.try("cold", "verify")
	advice := regexp.MustCompile(`ursula ctl (cold repair .*)`).FindStringSubmatch(out)
	if err == nil || advice == nil {
		t.Fatal("verify advises no repair")
	}
	out = p.ctl(strings.Fields(advice[1])...)
	p.requireSaid(out, `^repaired: stream "v1/scribed/0": 60 bytes from offset 0{16}_`, "nothing is lacking")
	if strings.Count(out, "nothing needs") == strings.Count(advice[1], ".cold") {
		t.Error("the repair calls needed objects unneeded")
	}
	p.forget()
	p.requireWhole()

	out, err = p.try("cold", "verify")
	p.requireSaid(out, "^damaged: .*; nothing needs this object$", "ursula ctl scrub")
	if err == nil || strings.Contains(out, "cold repair") {
		t.Errorf("want verify to fail for the objects left behind, and to advise no repair: %v", err)
	}
	p.requireSaid(p.ctl(strings.Fields(advice[1])...), "^not repaired: nothing needs g0.*ursula ctl scrub")
	_, _ = p.try("scrub") // removes the damaged objects
	p.ctl("cold", "verify")
}

func TestRepairNamesAllDamagedRoots(t *testing.T) {
	testtier.LongOnly(t)
	harness.Parallel(t)
	p := startPatient(t, s3server.Start(t), Config{Alone: true})
	p.ctl("backup", "create", "b")
	roots := p.keys("/root.json")
	for _, key := range roots {
		p.send(http.MethodPut, key, []byte("{"))
	}
	out, err := p.try("cold", "repair")
	p.requireSaid(out, "g00000/root.json.*delete that object", "g00001/root.json.*delete that object")
	if err == nil {
		t.Error("the repair replaces a damaged root")
	}
	for _, key := range roots {
		p.send(http.MethodDelete, key, nil)
	}
	p.requireSaid(p.ctl("cold", "repair"), "nothing is lacking")
	p.ctl("cold", "verify")
}

func TestRepairTakesACopiedBackupAndNamesWhatItLacks(t *testing.T) {
	testtier.LongOnly(t)
	harness.Parallel(t)
	p := startPatient(t, s3server.Start(t), Config{Alone: true})
	// No digest proves its first line, once the second is lost.
	young := newScribe(t, p.Cluster, "young", 20)
	young.write(t, 1)
	p.backUpAndCompact()
	copied := "dir:" + t.TempDir()
	p.ctl("backup", "copy", "b", "--to", copied)
	p.ctl("backup", "delete", "b")
	young.write(t, 1)
	p.ctl("scrub")
	p.forget()
	for _, key := range p.keys(".cold") {
		p.send(http.MethodDelete, key, nil)
	}
	lostAt := young.written.Len()
	young.write(t, 1)

	before, err := p.try("cold", "repair")
	p.requireSaid(before, `^lost: stream "v1/scribed/0": 60 bytes `)
	if err == nil {
		t.Error("a repair without a copy succeeds")
	}
	absent := "dir:" + filepath.Join(t.TempDir(), "absent")
	dry, dryErr := p.try("cold", "repair", "--from", absent, "--from", copied, "--dry-run")
	out, err := p.try("cold", "repair", "--from", absent, "--from", copied)
	p.requireSaid(out, "^not searched: "+regexp.QuoteMeta(absent), "^searched: "+regexp.QuoteMeta(copied))
	lost := regexp.MustCompile(`(?m)^lost: stream "(.*)": 20 bytes from offset \S+ to (\w+)`)
	found := lost.FindStringSubmatch(out)
	if err == nil || dryErr == nil || found == nil || found[1] != "v1/young" || strings.Count(out, "lost: stream") != 1 || lost.FindString(dry) != found[0] {
		t.Fatalf("want both runs to fail with only the second line of young: %v, %v", dryErr, err)
	}
	p.requireWhole()
	harness.Await(t, func(ctx context.Context) error {
		reply, err := wire.New(p.Node(1).URL()).ReadLines(ctx, young.stream, found[2])
		if err == nil && !bytes.Equal(reply.Body, young.written.Bytes()[lostAt:]) {
			t.Errorf("after the lost range: %v", reply)
		}
		return err
	})
	expectAt(t, p.Node(1), http.MethodDelete, "/v1/stream/young", "", http.StatusNoContent)
	p.requireSaid(p.ctl("cold", "repair"), "nothing is lacking")
	p.ctl("cold", "verify")
}

func TestRepairSearchesADirectoryThroughItsNode(t *testing.T) {
	testtier.LongOnly(t)
	harness.Parallel(t)
	dir := t.TempDir()
	p := &patient{t: t, Cluster: Start(t, Config{Alone: true, Args: []string{"--groups", "1", "--cold", "dir:" + dir}})}
	p.Store = &Store{Bucket: s3server.Store{Dir: dir}}
	p.writers = scribes(t, p.Cluster, 2, 20)
	measure(t, p.writers, 1)
	for _, key := range p.backUpAndCompact() {
		if err := os.Remove(filepath.Join(dir, key)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			t.Fatal(err)
		}
	}
	p.forget()
	p.requireSaid(p.ctl("cold", "repair"), `^repaired: stream "v1/scribed/0": .* from dir:`, "nothing is lacking")
	p.requireWhole()

	out, err := harness.TryCommand(t.Context(), []string{"URSULA_ADMIN_SECRET=wrong"}, "ctl", "cold", "repair", "--admin", p.Node(1).AdminURL())
	if err == nil || !strings.Contains(out, "secret") || strings.Contains(out, "trying again") {
		t.Errorf("with a wrong secret: %s", out)
	}
}
