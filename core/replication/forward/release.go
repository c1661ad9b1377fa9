package forward

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"

	"ursula/core/replication/group"
)

// consent is the answer to MethodRelease and MethodAgree.
type consent struct {
	Refused string `json:"refused,omitempty"` // why not; empty for a yes
	Term    uint64 `json:"term,omitempty"`    // of an entry that the group has committed, with MethodRelease
	Index   uint64 `json:"index,omitempty"`   // of the same
}

// ErrRefused says that another node does not agree.
var ErrRefused = errors.New("refused")

// Release asks the group's leader whether this node may drop its replica. It returns a position that is committed
// by then.
func (r *Remote) Release(ctx context.Context) (group.Position, error) {
	return askLeader(ctx, r, unanswered, func(leader string) (group.Position, error) {
		c, err := askConsent(ctx, r.calls, leader, MethodRelease, r.id)
		return group.Position{Term: c.Term, Commit: c.Index}, err
	})
}

// Agree asks a node whether it agrees to vote in a group.
func Agree(ctx context.Context, calls Caller, node string, id uint32) error {
	_, err := askConsent(ctx, calls, node, MethodAgree, id)
	return err
}

func askConsent(ctx context.Context, calls Caller, node string, m Method, id uint32) (c consent, err error) {
	answer, err := calls.Call(ctx, node, m, proposeHead(id))
	if answer, err = content(node, answer, err); err != nil {
		return c, err
	}
	if err = json.Unmarshal(answer, &c); err == nil && c.Refused != "" {
		err = fmt.Errorf("%w by node %s: %s", ErrRefused, node, c.Refused)
	}
	return c, err
}

// Release answers MethodRelease.
func (s *Server) Release(ctx context.Context, from string, payload []byte) ([]byte, error) {
	if len(payload) != groupBytes {
		return nil, errWire
	}
	p, err := s.node.ReleaseHere(ctx, binary.LittleEndian.Uint32(payload), from)
	return consented(consent{Term: p.Term, Index: p.Commit}, err)
}

// Agree answers MethodAgree.
func (s *Server) Agree(payload []byte) ([]byte, error) {
	if len(payload) != groupBytes {
		return nil, errWire
	}
	return consented(consent{}, s.node.AgreeToVote(binary.LittleEndian.Uint32(payload)))
}

// consented encodes an answer. The asker may ask again after an error that keeps its identity between nodes.
func consented(c consent, err error) ([]byte, error) {
	if err != nil && statusOf(err) != 0 {
		return encodeOutcome(nil, err), nil
	}
	if err != nil {
		c = consent{Refused: err.Error()}
	}
	encoded, err := json.Marshal(&c)
	return append([]byte{statusAnswer}, encoded...), err
}
