// Package seek finds the offset of a position in a stream on Ursula.
//
// An offset has a position and an incarnation. The incarnation changes along a stream: at a fork
// point, at a restore, and at the first append after a suspect start. Only the server knows where.
package seek

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"ursula/core/client"
)

// Probe reads as little as it can at an offset. It returns the response's Stream-Next-Offset, or ""
// if there is none, and whether the server has refused the offset as one of another stream.
type Probe func(offset string) (next string, foreign bool)

// Rewind returns the offset that is n bytes before later, or that of position 0. first is the
// stream's Stream-Retained-Offset. If a probe fails, or the position is trimmed, the result is an
// offset that the server refuses.
func Rewind(first, later string, n uint64, probe Probe) string {
	end := parse(later, later)
	position := end.position - min(n, end.position)
	guess, at := end.withPosition(position), parse(first, later)
	if at.incarnation == end.incarnation || position < at.position {
		return guess
	}
	if _, foreign := probe(guess); !foreign {
		return guess
	}
	for at.incarnation != end.incarnation {
		// The refusal names the last offset that has this incarnation.
		next, foreign := probe(at.withPosition(end.position))
		last := parse(next, later)
		if !foreign || last.incarnation != at.incarnation || last.position < at.position {
			break
		}
		if position <= last.position {
			return at.withPosition(position)
		}
		next, _ = probe(next)
		if at = parse(next, later); at.position <= last.position {
			break
		}
	}
	return guess
}

// RewindIn is Rewind for a client's stream, given a recent result of its Head.
func RewindIn(ctx context.Context, s *client.Stream, info client.Info, later client.Offset, n uint64) client.Offset {
	probe := func(offset string) (string, bool) {
		page, err := s.Page(ctx, client.Offset(offset), 1)
		if refused, ok := errors.AsType[*client.Error](err); ok {
			return string(refused.Next), refused.Code == "offset-gone"
		}
		return string(page.Next), false
	}
	return client.Offset(Rewind(info.Header.Get("Stream-Retained-Offset"), string(later), n, probe))
}

// Position returns the number of bytes before an offset. later is an offset of the same stream that
// is not in the format of release 0.1.
func Position(offset, later string) uint64 { return parse(offset, later).position }

// offset is a parsed offset. Its incarnation is "" in the format of release 0.1, which has zeros
// and then the position.
type offset struct {
	position    uint64
	incarnation string
}

// migratedFloor is the least second half of a current offset in a cluster that was migrated from
// release 0.1.
const migratedFloor = 10 << 48

// parse returns position 0 for malformed text.
func parse(text, later string) offset {
	position, second := halves(text)
	if _, current := halves(later); position == 0 && second < migratedFloor && current >= migratedFloor {
		return offset{position: second}
	}
	_, incarnation, _ := strings.Cut(text, "_")
	return offset{position, incarnation}
}

func halves(text string) (first, second uint64) {
	before, after, _ := strings.Cut(text, "_")
	first, _ = strconv.ParseUint(before, 10, 64)
	second, _ = strconv.ParseUint(after, 10, 64)
	return first, second
}

func (o offset) withPosition(position uint64) string {
	if o.incarnation == "" {
		return fmt.Sprintf("%016d_%016d", 0, position)
	}
	return fmt.Sprintf("%016d_%s", position, o.incarnation)
}
