package message_test

import (
	"encoding/binary"
	"errors"
	"math"
	"testing"

	"ursula/infra/rpc/rafttransport/message"
	"ursula/infra/rpc/transport/wire"
)

func TestTheMostHeartbeatsFitIntoAFrame(t *testing.T) {
	var h message.Heartbeats
	for range message.MaxHeartbeats {
		h = append(h, message.GroupTerm{Group: math.MaxUint32, Term: math.MaxUint64})
	}
	b := encode(t, &h)
	if len(b) > wire.MaxBody {
		t.Errorf("%d bytes", len(b))
	}
	var got message.Heartbeats
	if err := message.Decode(b, me, &got); err != nil || len(got) != len(h) {
		t.Errorf("%d of %d, %v", len(got), len(h), err)
	}
}

func TestMalformedHeartbeats(t *testing.T) {
	many := binary.AppendUvarint(nil, message.MaxHeartbeats+1)
	for name, b := range map[string][]byte{
		"one too many":         append(many, make([]byte, 3*message.MaxHeartbeats)...),
		"no such group":        append(binary.AppendUvarint([]byte{1}, 1<<32), 1),
		"fewer than announced": {3, 1, 1, 1, 1},
	} {
		if err := message.Decode(b, me, new(message.Heartbeats)); !errors.Is(err, wire.ErrMalformed) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestEachHeartbeatHasItsBit(t *testing.T) {
	c := message.NewConfirmations(10)
	c.Set(0)
	c.Set(9)
	for i := range 20 {
		if c.Has(i) != (i == 0 || i == 9) {
			t.Errorf("bit %d: %v", i, c.Has(i))
		}
	}
}
