package clients

import (
	"context"
	"fmt"
	"strings"

	"ursula/integration/lib/wire"
)

// ledger holds what is known about each append to a stream, by its number. Append n is a line with
// label n.
type ledger []acknowledgement

type acknowledgement struct {
	received bool
	offset   string // the append's end; empty if it was only acknowledged as a duplicate
	refused  bool   // definitely not stored
}

// check compares a stream's content with the acknowledgements. An unacknowledged append may be
// missing, or be stored late.
func (sent ledger) check(stream, content string) error {
	stored, last, end := make([]bool, len(sent)), -1, int64(0)
	for line := range strings.Lines(content) {
		end += int64(len(line))
		n, ok := numberOf(stream, line)
		if !ok || n >= len(sent) {
			return fmt.Errorf("%w: the line %q was never sent", errAnswer, line)
		}
		switch at, _ := wire.Position(sent[n].offset); {
		case stored[n]:
			return fmt.Errorf("%w: append %d is stored twice", errAnswer, n)
		case sent[n].refused:
			return fmt.Errorf("%w: append %d is stored, but was refused", errAnswer, n)
		case sent[n].received && n < last:
			return fmt.Errorf("%w: append %d is stored after %d", errAnswer, n, last)
		case sent[n].offset != "" && at != end:
			return fmt.Errorf("%w: append %d ends at %d, but its response said %s", errAnswer, n, end, sent[n].offset)
		case sent[n].received:
			last = n
		}
		stored[n] = true
	}
	for n, ack := range sent {
		if ack.received && !stored[n] {
			return fmt.Errorf("%w: append %d is lost", errAnswer, n)
		}
	}
	return nil
}

// verify queues a comparison of a stream with its ledger.
func (s *script) verify(stream string, sent *ledger) {
	read := func(ctx context.Context, node *wire.Client) (wire.Reply, error) { return node.ReadAll(ctx, stream) }
	s.queue = append(s.queue, task{"GET " + stream, read, func(reply wire.Reply) error {
		if !reply.OK() {
			return errAnswer
		}
		return sent.check(stream, string(reply.Body))
	}})
}
