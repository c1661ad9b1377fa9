package node

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"ursula/core/store/namespace"
	"ursula/core/stream"
)

// desk is a bucket whose streams in a workload have one affinity key.
const desk = "desk"

func onDesk(name stream.Name) bool { return strings.HasPrefix(string(name), desk+"/") }

// needBucket makes the bucket of a stream, if it is gone.
func needBucket(t *testing.T, n *Node, name stream.Name) {
	if !onDesk(name) {
		return
	}
	if err := n.Buckets().Create(t.Context(), desk, namespace.Settings{}); err != nil && !errors.Is(err, namespace.ErrExists) {
		t.Errorf("create the bucket: %v", err)
	}
}

// clear deletes the bucket if it is empty. The next stream there needs it again.
func (w *workload) clear(m *model) step {
	empty := !slices.ContainsFunc(m.live(), onDesk)
	return step{
		what: fmt.Sprintf("delete the bucket, which is empty: %v", empty),
		run: func(t *testing.T, n *Node) {
			err := n.Buckets().Delete(t.Context(), desk)
			if refused := errors.Is(err, stream.ErrBucketNotEmpty); refused == empty || !refused && err != nil && !errors.Is(err, stream.ErrNoBucket) {
				t.Errorf("delete the bucket: %v, and it is empty: %v", err, empty)
			}
		},
		apply: func(*model) {},
	}
}

// publish makes a snapshot of all that a stream has.
func (w *workload) publish(m *model, name stream.Name) step {
	at, content := len(m.streams[name].data), string(w.data())
	if old := m.streams[name].snapshot; old != nil && old.at == at {
		return w.append(m, name)
	}
	return step{
		what: fmt.Sprintf("publish %d bytes for %s at %d", len(content), name, at),
		run: func(t *testing.T, n *Node) {
			if err := publish(t.Context(), n, name, uint64(at), content); err != nil {
				t.Errorf("publish a snapshot of %s: %v", name, err)
			}
		},
		apply: func(m *model) { m.streams[name].snapshot = &modelSnapshot{at, content} },
	}
}

// trim deletes what a stream has before its snapshot.
func (w *workload) trim(m *model, name stream.Name) step {
	s := m.streams[name].snapshot
	if s == nil {
		return w.publish(m, name)
	}
	return step{
		what: fmt.Sprintf("retain %s from %d on", name, s.at),
		run: func(t *testing.T, n *Node) {
			if err := trim(t.Context(), n, name, uint64(s.at)); err != nil {
				t.Errorf("retain %s from %d on: %v", name, s.at, err)
			}
		},
		apply: func(m *model) { m.streams[name].first = s.at },
	}
}

// transact appends to all streams in the bucket that are open.
func (w *workload) transact(m *model) step {
	c := stream.Command{Op: stream.OpTransaction, Name: desk + "/key/$transaction"}
	for _, name := range m.live() {
		if s := m.streams[name]; onDesk(name) && !s.closed {
			data, contentType := w.dataFor(s)
			c.Appends = append(c.Appends, *addition(name, contentType, data))
			c.Data = append(c.Data, data...)
		}
	}
	if len(c.Appends) == 0 {
		return w.clear(m)
	}
	return step{
		what: fmt.Sprintf("append %d in %d streams", len(c.Data), len(c.Appends)),
		run: func(t *testing.T, n *Node) {
			c := c
			c.Appends, c.Data = slices.Clone(c.Appends), slices.Clone(c.Data)
			at := 0
			for i := range c.Appends { // their data are parts of that of the transaction
				end := at + len(c.Appends[i].Data)
				c.Appends[i].Op, c.Appends[i].Data = stream.OpAppend, c.Data[at:end:end]
				at = end
			}
			if r, err := n.Change(t.Context(), &c); err != nil || len(r.Parts) != len(c.Appends) {
				t.Errorf("a transaction: %+v, %v", r, err)
			}
		},
		apply: func(m *model) {
			for _, a := range c.Appends {
				m.streams[a.Name].data = append(m.streams[a.Name].data, a.Data...)
			}
		},
	}
}
