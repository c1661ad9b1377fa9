package forward

import (
	"errors"
	"testing"

	"ursula/core/replication/group"
	"ursula/core/stream"
)

// TestEdgesProposeWhatClientsAskFor counts the operations that an edge may propose: a new one needs
// a decision.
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
		if err := n.BeginHere(0, []group.Proposal{{Command: &stream.Command{Op: stream.OpAppend}}, {Command: &stream.Command{Op: op}}}, nil); !errors.Is(err, errNotForEdges) {
			t.Errorf("operation %d, later: %v", op, err)
		}
	}
}
