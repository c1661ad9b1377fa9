package raftgroup

import (
	"log/slog"
	"slices"
	"testing"
	"testing/synctest"

	"ursula/core/replication/group/grouptest"
)

// If the node is elected, deposed and elected again before follow reads the first notification, all three are
// handled in the last term.
func TestLateNotificationsDoNotStartATermTwice(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		e, err := Open(Options{
			NodeID: "1", Bootstrap: []string{"1"}, Observer: &grouptest.Recorder{},
			Logger: slog.New(slog.DiscardHandler), OnFatal: func(err error) { t.Error(err) },
		})
		if err != nil {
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
		go l.follow(notify, e)
		synctest.Wait()
		if !slices.Equal(changes, []bool{true}) || l.term() != e.Term() {
			t.Errorf("the leadership changed to %v and has term %d, want [true] and %d", changes, l.term(), e.Term())
		}
	})
}
