package s3

import (
	"errors"
	"io"
	"net"
	"slices"
)

var errPosition = errors.New("position before the first byte")

// joined reads the concatenation of parts without copying them first.
type joined struct {
	parts    [][]byte
	size, at int64
	rest     net.Buffers // what follows at
}

func join(parts [][]byte) *joined {
	j := &joined{parts: parts, rest: slices.Clone(parts)}
	for _, p := range parts {
		j.size += int64(len(p))
	}
	return j
}

// Read implements io.Reader.
func (j *joined) Read(p []byte) (int, error) {
	n, err := j.rest.Read(p)
	j.at += int64(n)
	return n, err
}

// Seek implements io.Seeker. The SDK looks for the size and goes back to the beginning.
func (j *joined) Seek(offset int64, whence int) (int64, error) {
	switch whence {
	case io.SeekCurrent:
		offset += j.at
	case io.SeekEnd:
		offset += j.size
	}
	if offset < 0 {
		return 0, errPosition
	}
	j.at, j.rest = offset, nil
	for _, p := range j.parts {
		skip := min(offset, int64(len(p)))
		offset -= skip
		if skip < int64(len(p)) {
			j.rest = append(j.rest, p[skip:])
		}
	}
	return j.at, nil
}
