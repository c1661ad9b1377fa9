package raftgroup_test

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"ursula/core/replication/group/grouptest"
	"ursula/core/replication/raftgroup/enginetest"
	"ursula/core/stream"
)

// names are streams, every other one of which goes to the new group of a first split.
func names() []stream.Name { return []stream.Name{"v1/a", "v1/g", "v1/i", "v1/u"} }

// writers append numbers to each stream until they are stopped, each number once.
type writers struct {
	stop  chan struct{}
	done  sync.WaitGroup
	wrote map[stream.Name]*int
}

func (h *hosts) write() *writers {
	w := &writers{stop: make(chan struct{}), wrote: make(map[stream.Name]*int)}
	for _, name := range names() {
		h.propose(stream.Command{Op: stream.OpCreate, Name: name, Expiry: stream.Forever()})
		n := new(int)
		w.wrote[name] = n
		w.done.Go(func() {
			for ; ; *n++ {
				select {
				case <-w.stop:
					return
				case <-time.After(5 * time.Millisecond):
				}
				c := enginetest.Appended(name, fmt.Sprint(*n, ";"))
				c.Producer = stream.Producer{ID: "p", Seq: uint64(*n)}
				if r := h.propose(*c); r.Err != nil {
					h.t.Errorf("%s: append %d: %v", name, *n, r.Err)
					return
				}
			}
		})
	}
	return w
}

// check ends the writes, and looks for them on all nodes.
func (h *hosts) check(w *writers) {
	h.t.Helper()
	close(w.stop)
	w.done.Wait()
	for name, n := range w.wrote {
		want := ""
		for i := range *n {
			want += fmt.Sprint(i, ";")
		}
		group := h.groupOf(name)
		ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
		leader := h.leader(ctx, group)
		if leader == nil {
			cancel()
			continue
		}
		if err := leader.Confirm(ctx); err != nil {
			h.t.Errorf("group %d: %v", group, err)
		}
		for _, id := range h.ids {
			e := h.node(id).group(group)
			if e == nil {
				h.t.Errorf("node %s lacks group %d", id, group)
				continue
			}
			if err := e.WaitApplied(ctx, leader.Applied()); err != nil {
				h.t.Errorf("node %s, group %d: %v", id, group, err)
			}
			if got := grouptest.Content(h.t, e, name); got != want {
				h.t.Errorf("node %s has %q of %s, want %q", id, got, name, want)
			}
		}
		cancel()
	}
}

// groupOf follows a stream to the group that has it.
func (h *hosts) groupOf(name stream.Name) (group uint32) {
	for {
		var err error
		ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
		h.leader(ctx, group).Replica().View(func(m *stream.Machine) { _, err = m.Stat(name, 1) })
		cancel()
		var moved *stream.MovedError
		if !errors.As(err, &moved) {
			return group
		}
		group = moved.Group
	}
}
