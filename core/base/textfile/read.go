package textfile

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"time"
)

// MaxSize is the size limit of a file, in bytes before decoding.
const MaxSize = 16 << 20

// pipeTimeout limits the time to read a pipe or a device. It allows for a program in a process
// substitution that asks for a password.
const pipeTimeout = time.Minute

// Read returns the decoded text of a file, within the limits of ReadRaw. Its errors name the file.
func Read(path string) ([]byte, error) {
	raw, err := ReadRaw(path)
	if err != nil {
		return nil, err
	}
	text, err := Decode(raw)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return text, nil
}

// ReadRaw returns the bytes of a file of up to MaxSize. A pipe or a device must end within a
// minute. Errors are of type *fs.PathError.
func ReadRaw(path string) ([]byte, error) {
	read := func() ([]byte, error) { return readFile(path) }
	if info, err := os.Stat(path); err != nil || info.Mode().IsRegular() {
		return read()
	}
	return readInTime(path, read)
}

func readFile(path string) ([]byte, error) {
	file, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer file.Close()
	return ReadOpen(file)
}

// readInTime abandons read after pipeTimeout. A deadline would not do: opening a named pipe blocks
// until it has a writer, and cannot be interrupted.
func readInTime(path string, read func() ([]byte, error)) ([]byte, error) {
	var raw []byte
	done := make(chan error, 1)
	go func() {
		var err error
		raw, err = read()
		done <- err
	}()
	select {
	case err := <-done:
		return raw, err
	case <-time.After(pipeTimeout):
		return nil, &fs.PathError{Op: "read", Path: path, Err: errEndless}
	}
}

var errEndless = errors.New("it is a pipe or a device, and has not ended within a minute")

// ReadOpen returns the rest of an open file, or an error if that exceeds MaxSize.
func ReadOpen(file *os.File) ([]byte, error) {
	raw, err := io.ReadAll(io.LimitReader(file, MaxSize+1))
	if err == nil && len(raw) > MaxSize {
		return nil, &fs.PathError{Op: "read", Path: file.Name(), Err: ErrTooLarge}
	}
	return raw, err
}

// ErrTooLarge is the error of a file above MaxSize.
var ErrTooLarge = fmt.Errorf("the file is larger than the limit of %d MiB", MaxSize>>20)
