package httpapi

import (
	"errors"
	"fmt"
	"net/http"

	"ursula/core/stream"
)

var errOffsetMismatch = errors.New("the stream does not end at Stream-Expected-Offset")

// expectedOffset parses Stream-Expected-Offset, the offset at which the stream must end for an
// append to succeed. It returns nil if the header is absent, and the zero Offset for "-1".
func expectedOffset(head http.Header) (*stream.Offset, error) {
	token, found := header(head, hExpectedOffset)
	if !found {
		return nil, nil
	}
	if token == "-1" {
		return &stream.Offset{}, nil
	}
	offset, err := stream.ParseOffset(token)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", hExpectedOffset, err)
	}
	return &offset, nil
}

// expectedTries limits the proposals of compareAndAppend. A third is needed only if the stream was
// closed or recreated after the first.
const expectedTries = 3

// compareAndAppend calls write to append c, on the condition that the stream's tail is at the
// expected offset.
//
// The state machine compares entity tags, so the first attempt derives a tag from the offset. That
// tag is wrong if the stream is closed, or if its tail offset has another incarnation, as in a fork
// or a restored stream without new appends. The failed attempt then returns the tag to retry with.
func compareAndAppend(c *stream.Command, expected stream.Offset, write func(*stream.Command) (stream.Result, error)) (stream.Result, error) {
	tag := stream.Version{Incarnation: expected.Incarnation, Tail: expected.Position}.Tag()
	if c.If.Check(tag) != nil {
		tag = stream.Version{}.Tag() // matches no stream, so this attempt only fetches the tail
	}
	for tries := 1; ; tries++ {
		attempt := *c
		attempt.If = &stream.Condition{Match: []string{tag}}
		result, err := write(&attempt)
		if !errors.Is(err, stream.ErrPrecondition) {
			return result, err
		}
		if tries == expectedTries || !endsAt(&result, expected) {
			return result, fmt.Errorf("%w, but at %s", errOffsetMismatch, result.Next)
		}
		tag = resultTag(&result)
		if err := c.If.Check(tag); err != nil {
			return result, err
		}
	}
}

// endsAt reports whether the tail in the result of a failed precondition equals offset. The zero
// Offset matches any empty stream. The offset of a different empty stream does not match, although
// reads accept it.
func endsAt(refused *stream.Result, offset stream.Offset) bool {
	if offset == (stream.Offset{}) {
		return refused.Next.Position == 0
	}
	return refused.Info != nil && refused.Info.Resolve(offset) == refused.Next
}
