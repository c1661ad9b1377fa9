package accesspolicy

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"sync/atomic"
	"time"

	"ursula/core/base/textfile"
	"ursula/infra/credentials/reload"
)

const (
	// settleTime is how long new content must last before it takes effect. A file that is rewritten
	// in place is briefly empty or cut short, and a part of a policy may be valid and allow more
	// than the whole.
	settleTime = 500 * time.Millisecond

	// settleReads is how often the file is read during settleTime.
	settleReads = 10

	// maxUnsettled is the number of consecutive polls after which revocations stop waiting for a
	// file to settle. Polls are 2 s apart, and a revocation may take 10 s.
	maxUnsettled = 3
)

var errUnsettled = errors.New("it is being written")

// content is the parsed form of an access file.
type content[T any] interface {
	// Intersect returns the content without the grants that another version lacks.
	Intersect(other T) T
}

// accessFile decides which version of a file is in effect. reload.Files serializes the calls of its
// methods.
type accessFile[T content[T]] struct {
	policy *Policy
	path   string
	parse  func([]byte) (T, error)

	inEffect  atomic.Pointer[T]
	settled   T   // the last complete version
	unsettled int // polls since then that found the file changing
}

// open reads a file and returns a function that returns the content in effect.
func open[T content[T]](p *Policy, setting, path string, parse func([]byte) (T, error)) (load func() T, err error) {
	f := &accessFile[T]{policy: p, path: path, parse: parse}
	files, err := reload.Open(reload.Options[T]{
		Kind: "access files", Paths: []string{path}, Log: p.log,
		Load: func() (T, error) {
			err := f.read()
			if err != nil {
				err = fmt.Errorf("read %s: %w", path, err)
			}
			return f.settled, err
		},
		Name:    func(T) []any { return []any{"path", path} },
		Changed: f.apply,
	})
	if err != nil {
		return nil, err
	}
	f.inEffect.Store(new(f.settled))
	p.files[setting] = files
	return func() T { return *f.inEffect.Load() }, nil
}

func (f *accessFile[T]) apply(version T) {
	f.inEffect.Store(&version)
	f.policy.Guard.Reset()
}

// read sets f.settled if the file is valid and complete.
func (f *accessFile[T]) read() error {
	if running := f.policy.Guard != nil; running {
		return f.readAgain()
	}
	text, err := textfile.ReadRaw(f.path)
	if err != nil {
		return err
	}
	f.settled, err = f.parse(text)
	return err
}

// readAgain watches the file that it has opened and not the path, so a complete version counts even
// if a newer one is renamed over it meanwhile.
func (f *accessFile[T]) readAgain() error {
	opened, err := os.Open(f.path)
	if err != nil {
		return err
	}
	defer opened.Close()
	text, err := textfile.ReadOpen(opened)
	if err != nil {
		return err
	}
	version, err := f.parse(text)
	if err == nil {
		text, err = awaitSettled(opened, text)
	}
	switch {
	case err == nil:
		f.settled, f.unsettled = version, 0
	case errors.Is(err, errUnsettled):
		return f.applyRevocations(text)
	}
	return err
}

// applyRevocations handles a file that keeps changing in place, and returns the error to log.
// Nothing shows whether its text is complete, so the text can take grants away, but neither adds
// one nor lifts a limit.
func (f *accessFile[T]) applyRevocations(text []byte) error {
	f.unsettled++
	if f.unsettled < maxUnsettled {
		return errUnsettled
	}
	draft, err := f.parse(text)
	if err != nil {
		return err
	}
	f.apply(f.settled.Intersect(draft))
	return errors.New("it keeps changing in place, so only its revocations take effect: rename complete files over it instead")
}

// awaitSettled returns errUnsettled unless a file keeps the given text for settleTime. It also
// returns the longest text that it saw, which is the least likely to be cut short.
func awaitSettled(opened *os.File, text []byte) (longest []byte, unsettled error) {
	longest = text
	for range settleReads {
		time.Sleep(settleTime / settleReads)
		if _, err := opened.Seek(0, io.SeekStart); err != nil {
			return nil, err
		}
		again, err := textfile.ReadOpen(opened)
		if err != nil {
			return nil, err
		}
		if !bytes.Equal(again, text) {
			unsettled = errUnsettled
		}
		if len(again) >= len(longest) {
			longest = again
		}
	}
	return longest, unsettled
}
