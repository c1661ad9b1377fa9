package server

import (
	"errors"
	"testing"

	"ursula/core/base/rpc"

	"ursula/control/admin"
	"ursula/control/membership"
	"ursula/core/cold/coldobject"
	"ursula/core/stream"
	"ursula/infra/rpc/transport"
)

// TestEdgesProposeWhatClientsAskFor counts the operations that an edge may propose: a new one needs a
// decision.
func TestEdgesProposeWhatClientsAskFor(t *testing.T) {
	for op := range stream.Op(255) {
		n := forEdges{}
		switch op {
		case stream.OpCreate, stream.OpAppend, stream.OpDelete, stream.OpAttributes, stream.OpTransaction, stream.OpPublish, stream.OpTrim:
			continue
		}
		if _, err := n.ProposeHere(t.Context(), 0, &stream.Command{Op: op}); !errors.Is(err, errNotForEdges) {
			t.Errorf("operation %d: %v", op, err)
		}
		if err := n.BeginHere(0, &stream.Command{Op: op}, nil); !errors.Is(err, errNotForEdges) {
			t.Errorf("operation %d, later: %v", op, err)
		}
	}
}

// TestEdgesReadNoMetadata keeps the admin secret, which is a metadata entry, from edges.
func TestEdgesReadNoMetadata(t *testing.T) {
	for _, m := range edgeRights().Methods {
		if m == rpc.List || m == rpc.Join {
			t.Errorf("edges may call method %d", m)
		}
	}
	for _, key := range []string{admin.RecordKey, membership.RecordKey} {
		if _, err := (&cluster{}).answerMetadata(t.Context(), transport.EdgeID("1"), []byte(`{"key":"`+key+`"}`)); !errors.Is(err, errOwnMetadata) {
			t.Errorf("an edge asks for %s: %v", key, err)
		}
	}
	objects := readOnly{answering{reads: new(int)}}
	id := coldobject.ID{Group: 1, Object: 2}
	for key, allowed := range map[string]bool{id.Key(): true, id.PrivateKey(): false, "g00001/root.json": false} {
		if _, err := objects.Get(t.Context(), key, make([]byte, 1), 0); (err == nil) != allowed {
			t.Errorf("read %s: %v", key, err)
		}
		if _, err := objects.Stat(t.Context(), key); errors.Is(err, errPrivate) == allowed {
			t.Errorf("look at %s: %v", key, err)
		}
	}
}
