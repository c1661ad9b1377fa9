package agent

import (
	"context"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"ursula/core/base/formats"
	"ursula/core/objstore/dirstore"
	"ursula/core/storage/vfs"
	"ursula/integration/lib/testtier"
)

const _ = testtier.SlowPackage

// fakeMachine is a member's machine as its agent sees it. Its process is down.
type fakeMachine struct {
	Files
	Certificates
	starts int
}

func (*fakeMachine) Describe() (Directory, error)            { return Directory{"disk", "one", true}, nil }
func (*fakeMachine) Claim() error                            { return nil }
func (*fakeMachine) Bootstrap(ClusterIdentity, Wanted) error { return nil }
func (*fakeMachine) Secret() string                          { return "secret" }
func (*fakeMachine) HasTLS() (bool, error)                   { return false, nil }
func (*fakeMachine) Restart(context.Context) error           { return nil }

func (m *fakeMachine) Start(context.Context) error {
	m.starts++
	return nil
}

// TestAMemberStartsWithoutTheBucket boots a machine while the bucket has nothing to say.
func TestAMemberStartsWithoutTheBucket(t *testing.T) {
	empty, err := dirstore.Open(dirstore.Options{FS: vfs.OS{}, Dir: t.TempDir()})
	if err != nil {
		t.Fatal(err)
	}
	m := &fakeMachine{}
	a, err := New(Options{
		Node:         "a",
		Bucket:       empty,
		Wanted:       "cluster.json",
		Admin:        "http://127.0.0.1:1",
		Disk:         m,
		Files:        m,
		Service:      m,
		Certificates: m,
		FS:           vfs.OS{},
		State:        t.TempDir(),
		AlarmAfter:   time.Hour,
		Log:          slog.New(slog.DiscardHandler),
	})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := a.step(t.Context()); err == nil || m.starts != 0 {
		t.Errorf("a machine without program was started %d times (%v)", m.starts, err)
	}
	if err := a.updateState(func(s *state) { s.Installed.Settings = "some" }); err != nil {
		t.Fatal(err)
	}
	if _, err := a.step(t.Context()); err == nil || m.starts != 1 {
		t.Errorf("the member was started %d times (%v)", m.starts, err)
	}
}

// An agent that cannot read the status adds no member, restarts its node without a rollout, and
// sees no quorum.
func TestTheAgentSeesANodeWhosePolicyClosesTheAdminPort(t *testing.T) {
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Authorization") != "Bearer secret" {
			w.WriteHeader(http.StatusUnauthorized)
			return
		}
		_, _ = io.WriteString(w, `{"node":"a","members":[{"id":"a","state":"active"}],"groups":[{"leader":"a"}]}`)
	}))
	defer node.Close()
	o := Options{Node: "a", Admin: node.URL, Disk: &fakeMachine{}}
	if process, status := o.probe(t.Context()); !(View{Process: process, Status: status}).quorum() {
		t.Errorf("process %d, status %+v", process, status)
	}
}

// newerDisk is a data directory whose version an upgraded node has raised.
type newerDisk struct{ Disk }

func (newerDisk) Describe() (Directory, error) { return Directory{}, formats.Check("node.json", 2, 1) }

func TestAnAgentThatCannotReadANewerDirectorySwitchesToTheInstalledProgram(t *testing.T) {
	bucket, err := dirstore.Open(dirstore.Options{FS: vfs.OS{}, Dir: t.TempDir()})
	if err != nil {
		t.Fatal(err)
	}
	if err := bucket.Put(t.Context(), "cluster.json", []byte(`{"nodes": {"a": {"address": "127.0.0.1:1"}}}`)); err != nil {
		t.Fatal(err)
	}
	files := new(renewals)
	a, err := New(Options{
		Node:   "a",
		Bucket: bucket,
		Wanted: "cluster.json",
		Disk:   newerDisk{},
		Files:  files,
		FS:     vfs.OS{},
		State:  t.TempDir(),
		Log:    slog.New(slog.DiscardHandler),
	})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := a.step(t.Context()); files.count != 1 {
		t.Errorf("%d renewals, want 1 (%v)", files.count, err)
	}
}
