package textfile

import (
	"bufio"
	"bytes"
	"cmp"
	"io"
	"unicode/utf8"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// pieceSize is the length from which a line is returned in pieces.
const pieceSize = 64 << 10

// NewReader returns a reader of the decoded text of r. Lines may have any length. It returns each
// line as soon as r has delivered its end, so it is suitable for pipes and terminals.
func NewReader(r io.Reader) io.Reader {
	return &reader{source: r}
}

type reader struct {
	source io.Reader
	pieces *bufio.Scanner // of UTF-8; nil before the first Read
	lines  normalizer
	out    bytes.Buffer // decoded, not yet returned
	err    error        // returned after out
}

func (r *reader) Read(p []byte) (int, error) {
	if r.pieces == nil && r.err == nil {
		r.err = r.start()
	}
	for r.out.Len() == 0 {
		if r.err != nil {
			return 0, r.err
		}
		r.err = r.decodePiece()
	}
	return r.out.Read(p)
}

// start reads the place of the BOM. Only UTF-16 goes through the decoder, which waits for three
// bytes, and so would hold back a first line of one character.
func (r *reader) start() error {
	head, err := io.ReadAll(io.LimitReader(r.source, int64(len(littleEndianBOM))))
	if err != nil {
		return err
	}
	var text io.Reader = bytes.NewReader(head)
	if len(head) == len(littleEndianBOM) { // a terminal reports its end only once
		text = io.MultiReader(text, r.source)
	}
	if HasUTF16BOM(head) {
		r.lines.fromUTF16 = true
		text = transform.NewReader(text, unicode.BOMOverride(transform.Nop))
	}
	r.pieces = bufio.NewScanner(text)
	r.pieces.Buffer(make([]byte, pieceSize), pieceSize)
	r.pieces.Split(scanPieces)
	return nil
}

func (r *reader) decodePiece() error {
	if !r.pieces.Scan() {
		return cmp.Or(r.pieces.Err(), io.EOF)
	}
	text, err := r.lines.append(r.out.AvailableBuffer(), r.pieces.Bytes())
	r.out.Write(text)
	return err
}

// scanPieces is a bufio.SplitFunc that returns all complete lines. Of a line that fills the buffer,
// it holds back the last character, which may be incomplete, or the CR of a CRLF.
func scanPieces(data []byte, atEOF bool) (advance int, piece []byte, err error) {
	end := bytes.LastIndexByte(data, '\n') + 1
	switch {
	case atEOF:
		end = len(data)
	case end == 0 && len(data) == pieceSize:
		end = len(data) - 1
		for end > len(data)-utf8.UTFMax && !utf8.RuneStart(data[end]) {
			end--
		}
	}
	if end == 0 {
		return 0, nil, nil
	}
	return end, data[:end], nil
}
