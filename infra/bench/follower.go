package bench

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"time"
)

// follower reads a stream of JSON payloads by SSE from its start. A delivery is timed from when its
// append was due.
type follower struct {
	target Target
	path   string
	id     int
	due    func(message int) time.Time
	rec    *recorder

	offset   string
	received int
}

// run follows until ctx ends. Servers end SSE responses after a while, so it resumes as clients do.
func (f *follower) run(ctx context.Context) {
	for f.offset = "-1"; ; {
		before := f.offset
		err := f.follow(ctx)
		if ctx.Err() != nil {
			return
		}
		if !errors.Is(err, errRotated) || before == "-1" && f.offset == before {
			f.rec.fail(f.id, "follower: "+err.Error())
			return
		}
	}
}

var errRotated = errors.New("the response ended")

func (f *follower) follow(ctx context.Context) error {
	c, err := f.target.dial(ctx, f.id)
	if err != nil {
		return err
	}
	defer c.close()
	defer context.AfterFunc(ctx, c.close)()
	s := &subscriber{conn: c}
	if err := s.request(f.path, f.offset); err != nil {
		return err
	}
	for control := false; ; {
		line, err := s.line()
		if errors.Is(err, io.ErrUnexpectedEOF) {
			return errRotated
		}
		if err != nil {
			return err
		}
		data, isData := bytes.CutPrefix(line, []byte("data:"))
		switch {
		case bytes.HasPrefix(line, []byte("event:")):
			control = bytes.HasSuffix(line, []byte("control"))
		case control && isData:
			var event struct{ StreamNextOffset string }
			if err := json.Unmarshal(data, &event); err != nil {
				return err
			}
			f.offset = event.StreamNextOffset
		case !control:
			for range bytes.Count(line, []byte("}")) { // each payload has exactly one closing brace
				f.rec.done(f.id, time.Since(f.due(f.received)))
				f.received++
			}
		}
	}
}
