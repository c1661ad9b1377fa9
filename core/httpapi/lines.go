package httpapi

import "ursula/core/stream"

// wantsLines reports whether an Accept header prefers JSON messages as lines (NDJSON) to an array. It has to name
// them: most clients accept everything.
func wantsLines(accept []string) bool {
	if len(accept) == 0 {
		return false
	}
	weights := weightsOf(accept)
	return weights[typeLines] > weights["application/json"]
}

// lines writes the messages of a JSON stream as lines, piece by piece.
type lines struct {
	out  []byte
	held bool // the last piece ended with a comma, which may end a message
}

// add returns the lines in parts. The result is valid until the next call.
func (l *lines) add(parts [][]byte) [][]byte {
	l.out = l.out[:0]
	for _, part := range parts {
		if len(part) == 0 { // a page begins with one if it begins where a part of memory does
			continue
		}
		if l.held && part[0] != '\n' {
			l.out = append(l.out, ',')
		}
		if l.held = part[len(part)-1] == ','; l.held {
			part = part[:len(part)-1]
		}
		l.out = stream.AppendLines(l.out, part)
	}
	return [][]byte{l.out}
}
