package agent

import (
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"

	"ursula/control/membership"
	"ursula/core/objstore/dirstore"
	"ursula/core/storage/vfs"
)

// The last active member cannot be drained. If the others stayed drained after giving up the lease,
// it would take the lease and wait for them, while they waited for the lease.
func TestANodeDoesNotStayDrainedWithoutTheLease(t *testing.T) {
	var answers, drained atomic.Bool
	drained.Store(true)
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !answers.Load() || r.URL.Path != "/v1/cluster/members/a/undrain" {
			w.WriteHeader(http.StatusConflict)
			return
		}
		drained.Store(false)
		w.WriteHeader(http.StatusAccepted)
		_, _ = io.WriteString(w, `{"member_list":2}`)
	}))
	defer node.Close()
	bucket, err := dirstore.Open(dirstore.Options{FS: vfs.OS{}, Dir: t.TempDir()})
	if err != nil {
		t.Fatal(err)
	}
	m := &fakeMachine{}
	a, err := New(Options{
		Node:         "a",
		Bucket:       bucket,
		Wanted:       "cluster.json",
		Admin:        node.URL,
		Disk:         m,
		Files:        m,
		Service:      m,
		Certificates: m,
		FS:           vfs.OS{},
		State:        t.TempDir(),
		Log:          slog.New(slog.DiscardHandler),
	})
	if err != nil {
		t.Fatal(err)
	}
	if err := a.setLeaseHolder(t.Context(), Lease{}, "a"); err != nil {
		t.Fatal(err)
	}
	v := settled()
	v.upgrade()
	v.Rolling, v.member("a").State, v.member("c").Health.Unfit = true, membership.Draining, full
	observe := func() {
		if err := a.observeLease(t.Context(), &v); err != nil {
			t.Fatal(err)
		}
	}
	for _, works := range []bool{false, true} {
		answers.Store(works)
		observe()
		err := a.act(t.Context(), v, Decide(v))
		v.Lease = Lease{}
		observe()
		if kept := v.Lease.Holder == "a"; kept == works || kept != drained.Load() {
			t.Fatalf("undraining works: %t; the lease is with %q; drained: %t (%v)", works, v.Lease.Holder, drained.Load(), err)
		}
	}
}
