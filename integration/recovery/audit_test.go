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

	"ursula/integration/lib/linear"
	"ursula/integration/lib/wire"
)

// audit compares a server that has no writers with the model.
type audit struct {
	client wire.Patient
	model  *model
	count  func(event string, n int)
}

// settle finds the state of a stream among those that are allowed, and continues the model from it.
// report is the output of the recovery, if there was one.
func (a audit) settle(ctx context.Context, s *stream, allowed []*state, report string) error {
	if strings.Contains(report, "trimmed: "+theFork(s.Name)) {
		if err := a.removeTrimmedFork(ctx, s, allowed); err != nil {
			return fmt.Errorf("trimmed fork %s: %w", s.Name, err)
		}
		allowed = []*state{{}}
	}
	reply, err := a.client.ReadAll(ctx, s.Name)
	if err != nil || !reply.OK() && !reply.Gone() {
		return fmt.Errorf("read %s: %v, %v", s.Name, reply, err)
	}
	found, err := a.model.match(s.Name, reply, allowed, report)
	if err != nil {
		return err
	}
	if was := s.Acknowledged(); found.Life != was.Life || found.Record != was.Record {
		a.count(changedStreams, 1)
	}
	s.Reset(found, reply.Next())
	a.model.keep(found)
	if found.Life == nil {
		return nil
	}
	return errors.Join(s.noteOffset(reply.Next(), found), a.repeatLastAppend(ctx, s))
}

// match returns the allowed state whose history explains a stream's content.
func (m *model) match(name string, content wire.Reply, allowed []*state, report string) (*state, error) {
	for _, s := range slices.Backward(allowed) {
		if s.Explains(content) == nil {
			return s, nil
		}
	}
	onlyInherits := func(s *state) bool { return m.sourceAtRisk(s) && s.Kind == linear.Create }
	listed := strings.Contains(report, "skipped: "+theFork(name)) || strings.Contains(report, "lost: "+theFork(name))
	if content.Gone() && slices.ContainsFunc(allowed, onlyInherits) && listed {
		return new(state), nil
	}
	return nil, fmt.Errorf("%s: got status %d and %d bytes with %s, want one of %v",
		name, content.Status, len(content.Body), markers().FindAll(content.Body, -1), allowed)
}

// theFork is how the report of a recovery names a fork.
func theFork(name string) string { return "the fork " + strconv.Quote("v1/"+name) }

// removeTrimmedFork checks a fork that has lost what it inherited, and deletes it, because the
// model has no trimmed streams.
func (a audit) removeTrimmedFork(ctx context.Context, s *stream, allowed []*state) error {
	refusal, err := a.client.Read(ctx, s.Name, "0000000000000000_0000000000000000")
	if err != nil || refusal.Status != http.StatusGone {
		return fmt.Errorf("read from position 0: %v, %v", refusal, err)
	}
	own, err := a.client.Read(ctx, s.Name, refusal.Next())
	if err != nil || !own.UpToDate() {
		return fmt.Errorf("read from %s: %v, %v", refusal.Next(), own, err)
	}
	earliest, err := a.client.Read(ctx, s.Name, "-1")
	if first := earliest.Header.Get("Stream-Retained-Offset"); err != nil || first != refusal.Next() || !bytes.Equal(earliest.Body, own.Body) {
		return fmt.Errorf("read from -1: %v at %q, %v, want %v at %s", earliest, first, err, own, refusal.Next())
	}
	at, err := wire.Position(refusal.Next())
	if err != nil || !slices.ContainsFunc(allowed, func(st *state) bool {
		return a.model.sourceAtRisk(st) && at == source(st).Tail && bytes.Equal(own.Body, st.Content()[at:])
	}) {
		return fmt.Errorf("got %s at %s, want the own bytes of one of %v", markers().FindAll(own.Body, -1), refusal.Next(), allowed)
	}
	if reply, err := a.client.Delete(ctx, s.Name); err != nil || !reply.OK() {
		return fmt.Errorf("delete: %v, %v", reply, err)
	}
	a.count(trimmedForks, 1)
	return nil
}

func (a audit) repeatLastAppend(ctx context.Context, s *stream) error {
	now := s.Acknowledged()
	if now.Kind != linear.Append {
		return nil
	}
	reply, err := a.client.Do(ctx, http.MethodPost, s.Name, now.Body(), now.Fields()...)
	if err != nil || reply.Status != http.StatusNoContent {
		return fmt.Errorf("%s: the repeated append of %v is not recognized as a duplicate: %v, %v", s.Name, now.Token, reply, err)
	}
	return nil
}

// checkTokens tries every offset and ETag that was ever issued for a stream.
func (a audit) checkTokens(ctx context.Context, s *stream) error {
	now := s.Acknowledged()
	content := now.Content()
	for offset, was := range s.offsets {
		if err := a.checkOffset(ctx, s, content, offset, was); err != nil {
			return fmt.Errorf("%s (%v): offset %s, issued after %v: %w", s.Name, now, offset, was, err)
		}
	}
	for etag, was := range s.etags {
		if now.Life == nil || was.Tail != now.Tail {
			continue // only a page that ends at the tail can have this tag
		}
		reply, err := a.client.Do(ctx, http.MethodGet, s.Name+"?offset="+was.From, nil, wire.Field{Name: "If-None-Match", Value: etag})
		if err != nil || reply.Unsure() || reply.Status == http.StatusNotModified && was.Record != now.Record {
			return fmt.Errorf("%s (%v): ETag %s of %v: %v, %v", s.Name, now, etag, was, reply, err)
		}
	}
	return nil
}

func (a audit) checkOffset(ctx context.Context, s *stream, content []byte, offset string, was *state) error {
	now := s.Acknowledged()
	reply, err := a.client.Read(ctx, s.Name, offset)
	shared := common(was.Record, now.Record)
	switch {
	case err != nil:
		return err
	case now.Life == nil && reply.Gone():
		return nil
	case reply.OK() && shared != was.Record:
		return errors.New("it is accepted, but the stream has other bytes before it")
	case reply.OK():
		return checkPage(reply, content, int(was.Tail))
	case reply.Status != http.StatusGone:
		return fmt.Errorf("got %v", reply)
	}
	if err := a.model.checkResume(reply.Next(), was, now); err != nil {
		return err
	}
	if was.Life == now.Life {
		a.count(lostOffsets, 1)
	}
	at, _ := wire.Position(reply.Next()) // checkResume has parsed it
	resumed, err := a.client.Read(ctx, s.Name, reply.Next())
	if err != nil || !resumed.OK() {
		return fmt.Errorf("resume at %s: %v, %v", reply.Next(), resumed, err)
	}
	return checkPage(resumed, content, int(at))
}

// checkResume checks the refusal of an offset, and the offset that it suggests.
func (m *model) checkResume(resume string, was *state, now *state) error {
	suggested, err := wire.Position(resume)
	if err != nil {
		return fmt.Errorf("the 410 does not say where to resume: %w", err)
	}
	at, shared := int(suggested), common(was.Record, now.Record)
	switch {
	case at > position(shared):
		return fmt.Errorf("resuming at %d skips bytes: only %d are the same", at, position(shared))
	case was.Life != now.Life || m.of(shared).renewable:
		return nil
	case shared == was.Record:
		return errors.New("it is refused although its bytes are there")
	case shared.Life == now.Life && m.of(shared).generation == m.of(was.Record).generation && at != position(shared):
		return fmt.Errorf("the 410 suggests position %d, want %d", at, position(shared))
	}
	return nil
}

func checkPage(reply wire.Reply, content []byte, from int) error {
	if rest := content[from:]; !bytes.HasPrefix(rest, reply.Body) || reply.UpToDate() && len(reply.Body) != len(rest) {
		return fmt.Errorf("the page at %d has %d bytes with %s", from, len(reply.Body), markers().FindAll(reply.Body, -1))
	}
	return nil
}
