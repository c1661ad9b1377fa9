package recovery

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"ursula/integration/wire"
)

// audit compares a server that has no writers with the model.
type audit struct {
	client wire.Patient
	count  func(event string, n int)
}

// settle finds the state of a stream among those that are allowed, and continues the model from it.
// report is the output of the recovery, if there was one.
func (a audit) settle(ctx context.Context, s *stream, allowed []*state, report string) error {
	if strings.Contains(report, "trimmed: "+theFork(s.name)) {
		if err := a.removeTrimmedFork(ctx, s, allowed); err != nil {
			return fmt.Errorf("trimmed fork %s: %w", s.name, err)
		}
		allowed = []*state{{}}
	}
	reply, err := a.client.ReadAll(ctx, s.name)
	if err != nil || !reply.OK() && !reply.Gone() {
		return fmt.Errorf("read %s: %v, %v", s.name, reply, err)
	}
	found, err := match(s.name, reply, allowed, report)
	if err != nil {
		return err
	}
	if found.life != s.current().life || found.last != s.current().last {
		a.count(changedStreams, 1)
	}
	s.states, s.pending, s.retried = []*state{found}, false, false
	for kept := found; kept != nil; kept = kept.source() {
		kept.safe = true
	}
	if found.life == nil {
		return nil
	}
	found.life.deleted = false
	return errors.Join(s.noteOffset(reply.Next(), found), a.repeatLastAppend(ctx, s))
}

// match returns the allowed state that a stream's content shows.
func match(name string, content wire.Reply, allowed []*state, report string) (*state, error) {
	for _, s := range slices.Backward(allowed) {
		if content.Gone() == (s.life == nil) && (s.life == nil || bytes.Equal(content.Body, s.last.content())) {
			return s, nil
		}
	}
	onlyInherits := func(s *state) bool { return s.sourceAtRisk() && s.appends == 0 }
	if content.Gone() && slices.ContainsFunc(allowed, onlyInherits) && strings.Contains(report, "lost: "+theFork(name)) {
		return new(state), nil
	}
	return nil, fmt.Errorf("%s: got status %d and %d bytes with %s, want one of %v",
		name, content.Status, len(content.Body), markers().FindAll(content.Body, -1), allowed)
}

// theFork is how the report of a recovery names a fork.
func theFork(name string) string { return "the fork " + strconv.Quote("v1/"+name) }

// removeTrimmedFork checks a fork that has lost what it inherited, and deletes it, because the model
// has no trimmed streams.
func (a audit) removeTrimmedFork(ctx context.Context, s *stream, allowed []*state) error {
	refusal, err := a.client.Read(ctx, s.name, "0000000000000000_0000000000000000")
	if err != nil || refusal.Status != http.StatusGone {
		return fmt.Errorf("read from position 0: %v, %v", refusal, err)
	}
	own, err := a.client.Read(ctx, s.name, refusal.Next())
	if err != nil || !own.UpToDate() {
		return fmt.Errorf("read from %s: %v, %v", refusal.Next(), own, err)
	}
	earliest, err := a.client.Read(ctx, s.name, "-1")
	if first := earliest.Header.Get("Stream-Retained-Offset"); err != nil || first != refusal.Next() || !bytes.Equal(earliest.Body, own.Body) {
		return fmt.Errorf("read from -1: %v at %q, %v, want %v at %s", earliest, first, err, own, refusal.Next())
	}
	at, err := wire.Position(refusal.Next())
	if err != nil || !slices.ContainsFunc(allowed, func(st *state) bool {
		return st.sourceAtRisk() && int(at) == st.source().last.end && bytes.Equal(own.Body, st.last.content()[at:])
	}) {
		return fmt.Errorf("got %s at %s, want the own bytes of one of %v", markers().FindAll(own.Body, -1), refusal.Next(), allowed)
	}
	if reply, err := a.client.Delete(ctx, s.name); err != nil || !reply.OK() {
		return fmt.Errorf("delete: %v, %v", reply, err)
	}
	a.count(trimmedForks, 1)
	return nil
}

func (a audit) repeatLastAppend(ctx context.Context, s *stream) error {
	now := s.current()
	if now.appends == 0 {
		return nil
	}
	reply, err := a.client.Do(ctx, http.MethodPost, s.name, now.last.body(), wire.Producer(now.life.producer, 0, now.appends-1)...)
	if err != nil || reply.Status != http.StatusNoContent {
		return fmt.Errorf("%s: the repeated append of %s is not recognized as a duplicate: %v, %v", s.name, now.last.marker, reply, err)
	}
	return nil
}

// checkTokens tries every offset and ETag that was ever issued for a stream.
func (a audit) checkTokens(ctx context.Context, s *stream) error {
	now := s.current()
	content := now.last.content()
	for offset, was := range s.offsets {
		if err := a.checkOffset(ctx, s, content, offset, was); err != nil {
			return fmt.Errorf("%s (%v): offset %s, issued after %s: %w", s.name, now, offset, was.last.marker, err)
		}
	}
	for etag, was := range s.etags {
		if now.life == nil || was.last.end != now.last.end {
			continue // only a page that ends at the tail can have this tag
		}
		reply, err := a.client.Do(ctx, http.MethodGet, s.name+"?offset="+was.from, nil, wire.Field{Name: "If-None-Match", Value: etag})
		if err != nil || reply.Unsure() || reply.Status == http.StatusNotModified && was.last != now.last {
			return fmt.Errorf("%s (%v): ETag %s of %s: %v, %v", s.name, now, etag, was.last.marker, reply, err)
		}
	}
	return nil
}

func (a audit) checkOffset(ctx context.Context, s *stream, content []byte, offset string, was issued) error {
	now := s.current()
	reply, err := a.client.Read(ctx, s.name, offset)
	shared := common(was.last, now.last)
	switch {
	case err != nil:
		return err
	case now.life == nil && reply.Gone():
		return nil
	case reply.OK() && shared != was.last:
		return errors.New("it is accepted, but the stream has other bytes before it")
	case reply.OK():
		return checkPage(reply, content, was.last.end)
	case reply.Status != http.StatusGone:
		return fmt.Errorf("got %v", reply)
	}
	if err := checkResume(reply.Next(), was, now); err != nil {
		return err
	}
	if was.life == now.life {
		a.count(lostOffsets, 1)
	}
	position, _ := wire.Position(reply.Next()) // checkResume has parsed it
	resumed, err := a.client.Read(ctx, s.name, reply.Next())
	if err != nil || !resumed.OK() {
		return fmt.Errorf("resume at %s: %v, %v", reply.Next(), resumed, err)
	}
	return checkPage(resumed, content, int(position))
}

// checkResume judges the refusal of an offset, and the offset that it suggests.
func checkResume(resume string, was issued, now *state) error {
	position, err := wire.Position(resume)
	if err != nil {
		return fmt.Errorf("the 410 does not say where to resume: %w", err)
	}
	at, shared := int(position), common(was.last, now.last)
	switch {
	case at > shared.position():
		return fmt.Errorf("resuming at %d skips bytes: only %d are the same", at, shared.position())
	case was.life != now.life || shared.renewable:
		return nil
	case shared == was.last:
		return errors.New("it is refused although its bytes are there")
	case shared.life == now.life && shared.generation == was.last.generation && at != shared.end:
		return fmt.Errorf("the 410 suggests position %d, want %d", at, shared.end)
	}
	return nil
}

func checkPage(reply wire.Reply, content []byte, from int) error {
	if rest := content[from:]; !bytes.HasPrefix(rest, reply.Body) || reply.UpToDate() && len(reply.Body) != len(rest) {
		return fmt.Errorf("the page at %d has %d bytes with %s", from, len(reply.Body), markers().FindAll(reply.Body, -1))
	}
	return nil
}
