// Package reload caches the parsed content of files, and reloads it when they change.
//
// New content is used only if all files exist, load and pass Options.Check. Otherwise the old
// content stays, and the reason is logged. The package does not interpret the files.
package reload

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"ursula/core/base/textfile"
)

// checkPeriod is the polling interval. Current checks too, but polling reports a bad file to the
// operator before its next use.
const checkPeriod = 2 * time.Second

// Options say what files contain. Fields are required unless they say otherwise.
type Options[T any] struct {
	Kind  string // name of the files in the log, such as "TLS files"
	Paths []string
	Load  func() (T, error) // reads the files; the error names the wrong one
	// Check returns why clients or peers would reject the content; optional.
	Check func(T) error
	// CheckMessage is logged if the content in use fails Check, such as "clients refuse this
	// certificate".
	CheckMessage string
	Name         func(T) []any // describes new content in the log, as keys and values
	// Changed is called after each reload, but not after the first load; optional.
	Changed func(T)
	Log     *slog.Logger
}

// Files hold the last good content. Methods may be called concurrently.
type Files[T any] struct {
	options  Options[T]
	unusable atomic.Bool

	mu      sync.Mutex
	read    []os.FileInfo // the files that current was read from; nil before the first load
	current T
	logged  string // the last logged problem, or ""
}

// Open reads the files. It accepts content that fails Check, because there is none to fall back on.
func Open[T any](options Options[T]) (*Files[T], error) {
	if options.Check == nil {
		options.Check = func(T) error { return nil }
	}
	if options.Changed == nil {
		options.Changed = func(T) {}
	}
	f := &Files[T]{options: options}
	_, err := f.Current()
	return f, err
}

// Watch polls the files until ctx ends.
func (f *Files[T]) Watch(ctx context.Context) {
	tick := time.NewTicker(checkPeriod)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
			f.Poll()
		case <-ctx.Done():
			return
		}
	}
}

// Poll reads the files again if they have changed.
func (f *Files[T]) Poll() { _, _ = f.Current() } // it logs the error

// Current returns the content to use now. It fails only if the files were never good.
func (f *Files[T]) Current() (T, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	err := f.reload()
	if f.read == nil {
		return f.current, textfile.AbbreviateError(err)
	}
	f.unusable.Store(err != nil)
	f.logProblem(err)
	return f.current, nil
}

// Unusable reports whether the last poll rejected the files. It does not block.
func (f *Files[T]) Unusable() bool { return f.unusable.Load() }

// reload reads the files if they have changed.
func (f *Files[T]) reload() error {
	found, err := stat(f.options.Paths)
	if err != nil || f.read != nil && same(found, f.read) {
		return err
	}
	if err := f.refuseNewPipes(found); err != nil {
		return err
	}
	fresh, err := f.options.Load()
	if err != nil {
		return err
	}
	if f.read != nil {
		if err := f.options.Check(fresh); err != nil {
			return err
		}
		f.options.Log.Info("read the "+f.options.Kind+" again", f.options.Name(fresh)...)
		f.options.Changed(fresh)
	}
	f.current, f.read = fresh, found
	return nil
}

// refuseNewPipes refuses a pipe that has replaced a file, because reading it could block the users
// of the current content.
func (f *Files[T]) refuseNewPipes(found []os.FileInfo) error {
	for i, before := range f.read {
		if isPipe(found[i]) && !samePipe(found[i], before) {
			return fmt.Errorf("%s has become a pipe, which is read only at the start", f.options.Paths[i])
		}
	}
	return nil
}

func isPipe(info os.FileInfo) bool { return info.Mode()&os.ModeNamedPipe != 0 }

func samePipe(a, b os.FileInfo) bool { return isPipe(a) && isPipe(b) && os.SameFile(a, b) }

// logProblem logs err or a failure of Check, without consecutive duplicates.
func (f *Files[T]) logProblem(err error) {
	message, text := f.options.Kind+" cannot be used, going on with those read before", ""
	if err == nil {
		message, err = f.options.CheckMessage, f.options.Check(f.current)
	}
	if err != nil {
		text = message + err.Error()
	}
	if text != "" && text != f.logged {
		f.options.Log.Warn(message, "error", textfile.AbbreviateError(err))
	}
	f.logged = text
}

func stat(paths []string) (found []os.FileInfo, err error) {
	for _, path := range paths {
		info, err := os.Stat(path)
		if err != nil {
			return nil, err
		}
		found = append(found, info)
	}
	return found, nil
}

// same compares more than modification times, which unpacked or deployed files may all share.
func same(a, b []os.FileInfo) bool {
	for i := range a {
		if samePipe(a[i], b[i]) {
			continue // its time changes while it is being read
		}
		if !os.SameFile(a[i], b[i]) || !a[i].ModTime().Equal(b[i].ModTime()) || a[i].Size() != b[i].Size() || a[i].Mode() != b[i].Mode() {
			return false
		}
	}
	return true
}
