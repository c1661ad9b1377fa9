package feed

import (
	"context"
	"testing"

	"ursula/core/store"
	"ursula/core/stream"
)

// shortened is a cluster whose stream now ends at position 4, and has not grown since.
type shortened struct {
	store.Reader
	id uint64
}

func (s shortened) Read(_ context.Context, name stream.Name, q store.ReadRequest) (*store.Page, error) {
	if !q.Now {
		return nil, stream.ErrForeignOffset
	}
	return &store.Page{Info: stream.Info{Name: name, ID: s.id, Tail: 4}, From: 4, Next: 4, AtTail: true}, nil
}

// An edge outlasts the suspect start of its cluster, and has heard of the lost bytes.
func TestAnEdgeFollowsAStreamThatHasLostBytes(t *testing.T) {
	renewed := func(random uint64) uint64 {
		m := stream.NewMachine(0)
		m.Apply(&stream.Command{Op: stream.OpCreate, Name: "v1/a", Now: 1, Expiry: stream.Forever()}, nil)
		for _, c := range m.RenewalCommands(random) {
			m.Apply(c, nil)
		}
		r, _ := m.Apply(&stream.Command{Op: stream.OpAppend, Name: "v1/a", Now: 1, ContentType: stream.DefaultContentType, Data: []byte("a")}, nil)
		return r.Next.Incarnation
	}
	const id = stream.MaxGroups
	for name, c := range map[string]struct {
		lost, position uint64 // the incarnation of the lost bytes, and where the reader waits
		next           []stream.Event
	}{
		"a reader in the lost bytes": {id, 8, nil},
		"a close":                    {id, 4, []stream.Event{{Name: "v1/a", ID: id, From: 4, To: 4, Closed: true}}},
		"an append after a second start from one copy": {
			renewed(2000), 4, []stream.Event{{Name: "v1/a", ID: renewed(1000), From: 4, To: 5, Data: []byte("a")}},
		},
	} {
		r := &rereader{hub: NewHub(Options{})}
		w, err := r.hub.Watch("v1/a")
		if err != nil {
			t.Fatal(err)
		}
		r.hub.Publish([]stream.Event{{Name: "v1/a", ID: c.lost, From: 4, To: 8, Data: []byte("LOST")}})
		w.Mark()
		r.read(t.Context(), shortened{id: id}, "v1/a", true)
		if c.next != nil {
			w.Mark()
			r.hub.Publish(c.next)
		}
		if _, status := w.Next(nil, id, c.position); status == Idle {
			t.Errorf("%s: the reader sleeps on", name)
		}
		w.Close()
	}
}
