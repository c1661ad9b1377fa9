package sse

import (
	"bytes"
	"encoding/base64"
)

// appendText appends a data line for each line of text. Clients remove one space after the
// colon, so a line that begins with a space gets another one.
func appendText(dst []byte, parts [][]byte) []byte {
	fresh, afterCR := true, false
	for _, part := range parts {
		if afterCR && len(part) > 0 && part[0] == '\n' {
			part = part[1:]
			afterCR = false
		}
		for len(part) > 0 {
			line, rest, end := cutLine(part)
			if fresh && len(line) > 0 && line[0] == ' ' {
				dst = append(dst, ' ')
			}
			dst = append(dst, line...)
			fresh = end != lineOpen
			if fresh {
				dst = append(dst, "\n"+field...)
			}
			afterCR = end == lineCR
			part = rest
		}
	}
	return dst
}

type lineEnd uint8

const (
	lineOpen lineEnd = iota // the text ends within the line
	lineDone                // ended by \n, \r\n, or \r before another byte
	lineCR                  // ended by \r as the last byte; a \n may follow
)

// cutLine cuts the first line off text, which is not empty.
func cutLine(text []byte) (line, rest []byte, end lineEnd) {
	line, rest, found := bytes.Cut(text, []byte{'\n'})
	cr := bytes.IndexByte(line, '\r')
	switch {
	case cr < 0 && !found:
		return line, nil, lineOpen
	case cr < 0:
		return line, rest, lineDone
	case cr == len(text)-1:
		return line[:cr], nil, lineCR
	case cr == len(line)-1:
		return line[:cr], rest, lineDone
	}
	return line[:cr], text[cr+1:], lineDone
}

// appendBase64 encodes parts as one text. The bytes of a part beyond a multiple of
// three are encoded with the next part.
func appendBase64(dst []byte, parts [][]byte) []byte {
	var carry [3]byte
	held := 0
	for _, part := range parts {
		if held > 0 {
			n := copy(carry[held:], part)
			held += n
			part = part[n:]
			if held < len(carry) {
				continue
			}
			dst = base64.StdEncoding.AppendEncode(dst, carry[:])
		}
		whole := len(part) - len(part)%len(carry)
		dst = base64.StdEncoding.AppendEncode(dst, part[:whole])
		held = copy(carry[:], part[whole:])
	}
	return base64.StdEncoding.AppendEncode(dst, carry[:held])
}
