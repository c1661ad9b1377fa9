package textfile

import (
	"bufio"
	"bytes"
	"errors"
	"io"
)

const (
	bom        = "\uFEFF"
	bufferSize = 64 << 10
)

// NewReader returns a reader of the decoded text of r. Lines may have any length. It returns each
// line as soon as r has delivered its end, so it is suitable for pipes and terminals.
func NewReader(r io.Reader) io.Reader {
	return &reader{in: bufio.NewReaderSize(r, bufferSize)}
}

type reader struct {
	in      *bufio.Reader // UTF-8, once started
	started bool
	midLine bool         // the last piece did not end its line
	out     bytes.Buffer // decoded, not yet returned
	err     error        // returned after out
}

func (r *reader) Read(p []byte) (int, error) {
	if !r.started {
		r.started = true
		r.start()
	}
	for r.err == nil && (r.out.Len() == 0 || r.out.Len() < len(p) && bytes.IndexByte(buffered(r.in), '\n') >= 0) {
		r.readPiece()
	}
	if r.out.Len() == 0 {
		return 0, r.err
	}
	return r.out.Read(p)
}

// start detects the encoding from the first line.
func (r *reader) start() {
	var err error
	head := buffered(r.in)
	for err == nil && len(head) < detectBytes && (len(head) < 2 || bytes.IndexByte(head, '\n') < 0) {
		_, err = r.in.Peek(len(head) + 1)
		head = buffered(r.in)
	}
	if err != nil { // Peek has consumed the error, and a terminal reports its end only once
		r.in = bufio.NewReaderSize(io.MultiReader(bytes.NewReader(head), failing{err}), bufferSize)
	}
	if isUTF32(head) {
		r.err = errors.New("the text is UTF-32; save it as UTF-8")
	} else if order := detect(head); order != nil {
		r.in = bufio.NewReaderSize(&utf16Reader{in: r.in, order: order, line: 1}, bufferSize)
	}
}

// readPiece decodes one line, or as much of it as fits the buffer.
func (r *reader) readPiece() {
	piece, err := r.in.ReadSlice('\n')
	if errors.Is(err, bufio.ErrBufferFull) {
		err = nil
		if piece[len(piece)-1] == '\r' { // the next piece may start with its LF
			piece, err = piece[:len(piece)-1], r.in.UnreadByte()
		}
	}
	for !r.midLine && bytes.HasPrefix(piece, []byte(bom)) {
		piece = piece[len(bom):]
	}
	r.midLine, r.err = !bytes.HasSuffix(piece, []byte("\n")), err
	piece, crlf := bytes.CutSuffix(piece, []byte("\r\n"))
	r.out.Write(piece)
	if crlf {
		r.out.WriteByte('\n')
	}
}

// buffered returns what in can deliver without waiting.
func buffered(in *bufio.Reader) []byte {
	b, _ := in.Peek(in.Buffered())
	return b
}

// failing is a reader that only returns an error.
type failing struct{ err error }

func (f failing) Read([]byte) (int, error) { return 0, f.err }
