package httpapi

import (
	"ursula/core/store"
	"ursula/core/stream"
)

// lines converts stored JSON messages to NDJSON, piece by piece.
type lines struct {
	out  []byte
	held []byte // the end of the last part, if it may begin the separator after a message
}

// add converts the next piece of the page. The result is valid until the next call.
func (l *lines) add(parts [][]byte) [][]byte {
	l.out = emptied(l.out, len(l.held)+int((&store.Piece{Parts: parts}).Size()))
	for _, part := range parts {
		for len(l.held) > 0 && len(part) > 0 {
			l.convert(append(l.held, part[0]))
			part = part[1:]
		}
		if len(part) > 0 {
			l.convert(part)
		}
	}
	return [][]byte{l.out}
}

func (l *lines) convert(stored []byte) {
	certain := withoutSeparator(stored)
	l.out = stream.AppendLines(l.out, certain)
	l.held = append(l.held[:0], stored[len(certain):]...)
}

// withoutSeparator cuts from stored JSON what would be the separator after a message if a line feed
// followed.
func withoutSeparator(stored []byte) []byte {
	for _, last := range [...]byte{',', ' '} {
		if n := len(stored) - 1; n >= 0 && stored[n] == last {
			stored = stored[:n]
		}
	}
	return stored
}
