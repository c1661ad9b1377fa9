package raftnode

import (
	"log/slog"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
)

// If the node is elected, deposed and elected again before follow reads the first notification, all
// three are handled in the last term.
func TestLateNotificationsDoNotStartATermTwice(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := raft.NewInmemStore()
		_, transport := raft.NewInmemTransport("1")
		e := New(Options{
			NodeID:    "1",
			Bootstrap: []string{"1"},
			Logs:      store,
			Stable:    store,
			Snapshots: raft.NewInmemSnapshotStore(),
			Transport: transport,
			Timers:    Timers{Heartbeat: 2 * time.Second, Election: 2 * time.Second, Lease: time.Second, Commit: time.Second},
			Dropping:  func() bool { return false },
			Led:       func(bool) {},
			Closing:   t.Context(),
			Drain:     func() {},
			Stopped:   func() {},
			Logger:    slog.New(slog.DiscardHandler),
			OnFatal:   func(err error) { t.Error(err) },
		})
		if err := e.Start(nil); err != nil {
			t.Fatal(err)
		}
		defer e.Close()
		if err := e.Confirm(t.Context()); err != nil {
			t.Fatal(err)
		}
		notify := make(chan bool, 3)
		notify <- true
		notify <- false
		notify <- true
		var changes []bool
		l := newLeadership(func(leads bool) { changes = append(changes, leads) })
		defer close(l.closed)
		go l.follow(notify, e.Node)
		synctest.Wait()
		if !slices.Equal(changes, []bool{true}) || l.term() != e.Term() {
			t.Errorf("the leadership changed to %v and has term %d, want [true] and %d", changes, l.term(), e.Term())
		}
	})
}
