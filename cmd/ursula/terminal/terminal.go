// Package terminal keeps text from controlling the terminal that shows it. Stream data, names and
// server messages are written by other people, and a terminal would obey their escape sequences.
package terminal

import (
	"io"
	"os"
	"sync"

	"golang.org/x/term"

	"ursula/core/base/controls"
)

// Protect returns a writer that escapes its input like controls.Escape if w is a terminal, and w
// itself otherwise. Call flush after the last write. The writer may be used concurrently.
func Protect(w io.Writer) (protected io.Writer, flush func()) {
	if file, ok := w.(*os.File); !ok || !term.IsTerminal(int(file.Fd())) {
		return w, func() {}
	}
	e := &escaper{out: w}
	return e, e.flush
}

// escaper holds back a character or CRLF that is split between two writes.
type escaper struct {
	mu   sync.Mutex
	out  io.Writer
	held []byte
}

func (e *escaper) Write(p []byte) (int, error) {
	if err := e.write(p, false); err != nil {
		return 0, err
	}
	return len(p), nil
}

func (e *escaper) flush() { _ = e.write(nil, true) } // there is nowhere left to report an error

func (e *escaper) write(p []byte, last bool) error {
	e.mu.Lock()
	defer e.mu.Unlock()
	escaped, rest := controls.AppendEscaped(nil, append(e.held, p...), last)
	e.held = append([]byte(nil), rest...)
	_, err := e.out.Write(escaped)
	return err
}
