package textfile

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"unicode/utf16"
	"unicode/utf8"
)

// detectBytes limits how much text is examined to detect its encoding.
const detectBytes = 4096

// detect returns the byte order of the UTF-16 text that starts with head, or nil if it is not
// UTF-16. Without a BOM, the first character or the first line ending decides: in UTF-16 it has a
// NUL byte, which UTF-8 text never has.
func detect(head []byte) binary.ByteOrder {
	if len(head) < 2 {
		return nil
	}
	orders := []binary.ByteOrder{binary.LittleEndian, binary.BigEndian}
	for _, order := range orders {
		if first := order.Uint16(head); first == 0xFEFF || first > 0 && first < utf8.RuneSelf {
			return order
		}
	}
	newline := bytes.IndexByte(head[:min(len(head), detectBytes)], '\n') &^ 1
	for _, order := range orders {
		if newline >= 0 && newline+2 <= len(head) && order.Uint16(head[newline:]) == '\n' {
			return order
		}
	}
	return nil
}

func isUTF32(head []byte) bool {
	return bytes.HasPrefix(head, []byte("\xFF\xFE\x00\x00")) || bytes.HasPrefix(head, []byte("\x00\x00\xFE\xFF"))
}

// utf16Reader converts UTF-16 to UTF-8. The decoder of golang.org/x/text replaces damaged input
// with U+FFFD, which would silently change a key or a message.
type utf16Reader struct {
	in    *bufio.Reader
	order binary.ByteOrder
	line  int
	out   bytes.Buffer
	err   error
}

func (r *utf16Reader) Read(p []byte) (int, error) {
	for r.err == nil && (r.out.Len() == 0 || r.out.Len() < len(p) && r.in.Buffered() >= 2) {
		var c rune
		c, r.err = r.readRune()
		if r.err == nil {
			r.out.WriteRune(c)
		}
	}
	if r.out.Len() == 0 {
		return 0, r.err
	}
	return r.out.Read(p)
}

func (r *utf16Reader) readRune() (rune, error) {
	c, err := r.readUnit()
	switch {
	case err != nil:
		return 0, err
	case c == '\n':
		r.line++
	case c == 0xFFFE:
		return 0, r.damaged("the byte order changes")
	case utf16.IsSurrogate(c):
		low, err := r.readUnit()
		if err != nil && !errors.Is(err, io.EOF) {
			return 0, err
		}
		c = utf16.DecodeRune(c, low)
		if c == utf8.RuneError {
			return 0, r.damaged("a surrogate has no partner")
		}
	}
	return c, nil
}

func (r *utf16Reader) readUnit() (rune, error) {
	b, err := r.in.Peek(2)
	if len(b) == 1 && errors.Is(err, io.EOF) {
		return 0, r.damaged("the text ends in the middle of a character")
	}
	if err != nil {
		return 0, err
	}
	c := rune(r.order.Uint16(b))
	_, err = r.in.Discard(2)
	return c, err
}

func (r *utf16Reader) damaged(why string) error {
	return fmt.Errorf("line %d is not valid UTF-16: %s; save the text as UTF-8", r.line, why)
}
