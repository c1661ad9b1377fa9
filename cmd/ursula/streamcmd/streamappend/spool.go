package streamappend

import (
	"fmt"
	"io"
	"os"
)

const (
	maxSpooled = 4 << 30 // bytes of a spool
	chunkBytes = 1 << 20
)

var errSpoolFull = fmt.Errorf("it is larger than %d GiB", maxSpooled>>30)

// spool keeps bytes: the first ones in memory, and the rest in a temporary file. The file has no
// name, so it disappears with the spool or the process.
type spool struct {
	memory int64 // bytes to keep in memory, a multiple of chunkBytes

	size   int64
	chunks [][]byte
	file   *os.File
}

// add appends data. After an error, the spool must not be used.
func (s *spool) add(data []byte) (err error) {
	if s.size+int64(len(data)) > maxSpooled {
		return errSpoolFull
	}
	for len(data) > 0 && s.size < s.memory {
		if s.size%chunkBytes == 0 {
			s.chunks = append(s.chunks, make([]byte, chunkBytes))
		}
		n := copy(s.chunks[s.size/chunkBytes][s.size%chunkBytes:], data)
		s.size, data = s.size+int64(n), data[n:]
	}
	if len(data) == 0 {
		return nil
	}
	if s.file == nil {
		if s.file, err = namelessFile(); err != nil {
			return err
		}
	}
	s.size += int64(len(data))
	_, err = s.file.Write(data)
	return err
}

func namelessFile() (*os.File, error) {
	file, err := os.CreateTemp("", "ursula-input-")
	if err != nil {
		return nil, err
	}
	return file, os.Remove(file.Name())
}

// ReadAt implements io.ReaderAt.
func (s *spool) ReadAt(p []byte, offset int64) (n int, err error) {
	for end := min(s.size, s.memory); n < len(p) && offset < end; {
		chunk := s.chunks[offset/chunkBytes][offset%chunkBytes:]
		copied := copy(p[n:], chunk[:min(int64(len(chunk)), end-offset)])
		n, offset = n+copied, offset+int64(copied)
	}
	switch {
	case n == len(p):
		return n, nil
	case offset >= s.size:
		return n, io.EOF
	}
	more, err := s.file.ReadAt(p[n:], offset-s.memory)
	return n + more, err
}

// open returns a reader of all that has been added.
func (s *spool) open() io.Reader { return io.NewSectionReader(s, 0, s.size) }
