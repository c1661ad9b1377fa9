package bench

import (
	"cmp"
	"compress/gzip"
	"io"
	"iter"
)

// inflater decodes a gzip body as it arrives. The decoder of compress/gzip can only block for its
// input, so it runs as a coroutine, which pauses when it has used all bytes so far.
type inflater struct {
	resume func() (struct{}, bool)
	stop   func()
	pause  func(struct{}) bool // false after stop

	input, output []byte
	err           error // why the decoder has ended
}

// newInflater returns an inflater that the caller must stop.
func newInflater() *inflater {
	z := &inflater{}
	z.resume, z.stop = iter.Pull(z.run)
	return z
}

// decode returns the content of the next bytes, which is valid until the next call.
func (z *inflater) decode(data []byte) ([]byte, error) {
	z.input, z.output = data, z.output[:0]
	z.resume()
	return z.output, z.err
}

func (z *inflater) run(pause func(struct{}) bool) {
	z.pause = pause
	body, err := gzip.NewReader(z)
	if err == nil {
		_, err = io.CopyBuffer(z, body, make([]byte, 1024))
	}
	z.err = cmp.Or(err, errRotated)
}

// Read gives the decoder its input.
func (z *inflater) Read(p []byte) (int, error) {
	for len(z.input) == 0 {
		running := z.pause(struct{}{})
		if !running {
			return 0, io.EOF
		}
	}
	n := copy(p, z.input)
	z.input = z.input[n:]
	return n, nil
}

// Write takes the decoder's output.
func (z *inflater) Write(p []byte) (int, error) {
	z.output = append(z.output, p...)
	return len(p), nil
}
