package streamappend

import (
	"bytes"
	"errors"
	"io"
	"sync"
)

// maxRecorded limits the input that is kept in memory in case the server refuses it.
const maxRecorded = 256 << 20

var errRewound = errors.New("the request has been given up")

// recorder is a request body that keeps what has been read of it, so that the input can be sent
// again.
type recorder struct {
	in      io.Reader
	reading sync.Mutex // held during Read, which the HTTP client may still call after the response

	mu      sync.Mutex
	kept    bytes.Buffer
	lost    bool  // more than maxRecorded bytes have been read
	err     error // error from reading in
	rewound bool
}

func (r *recorder) Read(p []byte) (int, error) {
	r.reading.Lock()
	defer r.reading.Unlock()
	r.mu.Lock()
	over := r.rewound || r.err != nil
	r.mu.Unlock()
	var n int
	var err error
	if !over {
		n, err = r.in.Read(p)
	}

	r.mu.Lock()
	defer r.mu.Unlock()
	if err != nil {
		r.err = err
	}
	r.lost = r.lost || !r.rewound && r.kept.Len()+n > maxRecorded
	if r.lost {
		r.kept = bytes.Buffer{}
	} else {
		r.kept.Write(p[:n])
	}
	if r.rewound {
		return 0, errRewound
	}
	return n, r.err
}

// rewind returns the whole input, or nil if it was not kept or could not be read. Unless ended is
// set, the request has not reached the end of its body and never will, so no server has stored it.
func (r *recorder) rewind() (all io.Reader, ended bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.rewound, ended = true, errors.Is(r.err, io.EOF)
	if r.lost || r.err != nil && !ended {
		return nil, ended
	}
	return replay{r}, ended
}

// replay reads what a rewound recorder has kept, and then the rest of its input.
type replay struct{ *recorder }

func (r replay) Read(p []byte) (int, error) {
	r.reading.Lock() // waits for a read that the request has left behind
	defer r.reading.Unlock()
	switch {
	case r.kept.Len() > 0:
		return r.kept.Read(p)
	case r.err != nil:
		return 0, r.err
	}
	return r.in.Read(p)
}
