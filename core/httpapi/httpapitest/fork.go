package httpapitest

import (
	"bytes"
	"context"
	"fmt"

	"ursula/core/stream"
)

// resolve completes a command that creates a fork. It fills in what the server determines: the
// position up to which the fork inherits its source's bytes, and the inherited content type and
// expiry.
func (s *Store) resolve(c *stream.Command) error {
	f := c.Fork
	source, err := s.machine.Stat(f.Source, s.now())
	switch {
	case err == stream.ErrGone:
		return stream.ErrForkConflict
	case err != nil:
		return err
	}
	if c.ContentType == "" {
		c.ContentType = source.ContentType
	}
	if stream.MediaType(c.ContentType) != stream.MediaType(source.ContentType) {
		return stream.ContentTypeMismatch(c.ContentType, source.ContentType)
	}
	if f.Inherits {
		c.Expiry = source.Expiry
	}
	s.refs++
	f.Ref = fmt.Sprint("ref-", s.refs)
	if err := s.resolveOffset(f, source); err != nil {
		return err
	}
	if source.Counted {
		before, err := s.seek(context.Background(), &source, stream.Seek{Number: f.At, ByPosition: true})
		c.Before = &before
		if err != nil {
			return err
		}
	}
	return c.Diverge(&source, f.At)
}

func (s *Store) resolveOffset(f *stream.Fork, source stream.Info) error {
	f.At = source.Resolve(f.Requested).Position
	if f.At == stream.CurrentTail {
		f.At = source.Tail
	} else if err := source.Check(f.Requested); err != nil {
		return fmt.Errorf("%w: %w", stream.ErrOffset, err)
	}
	if f.At > source.Tail || f.Sub == 0 {
		return beyond(f.At > source.Tail)
	}
	if !source.JSON {
		f.At += f.Sub
		return beyond(f.At > source.Tail)
	}
	rest, err := s.piece(context.Background(), &source, f.At, source.Tail, source.Tail)
	if err != nil {
		return err
	}
	length, found := stream.SkipJSON(bytes.Join(rest.Parts, nil), f.Sub)
	f.At += uint64(length)
	return beyond(found < f.Sub)
}

func beyond(is bool) error {
	if is {
		return stream.ErrBeyondTail
	}
	return nil
}

// drive completes the creation of a fork in two steps. First it registers the fork with its source
// stream, so that the source keeps the bytes that the fork inherits. Then it activates the fork.
func (s *Store) drive(name stream.Name, f *stream.Fork) (stream.Result, error) {
	retained := s.apply(&stream.Command{Op: stream.OpRetain, First: s.machine.First(name), Name: f.Source, ID: f.SourceID, Position: f.At, Ref: f.Ref})
	if retained.Err != nil {
		s.apply(&stream.Command{Op: stream.OpAbandon, Name: name, Ref: f.Ref})
		return stream.Result{}, retained.Err
	}
	result := s.apply(&stream.Command{Op: stream.OpActivate, Name: name, Ref: f.Ref})
	return result, result.Err
}
