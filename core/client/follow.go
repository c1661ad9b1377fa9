package client

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"iter"
	"maps"
	"net/http"
	"net/url"
	"slices"
)

// Update is a batch from one of the followed streams, or the error that ends following it.
type Update struct {
	Name        string
	ContentType string
	Batch
	Refused *Error // the stream is not followed any more; nil for a batch
}

// Follow reads up to 10,000 streams in one request, each from its offset on, and then follows them.
// It ends when every stream is closed or refused; an error is the last element. Lost connections
// are replaced, and each stream resumes after its last batch. The caller may stop early.
func (b *Bucket) Follow(ctx context.Context, from map[string]Offset) iter.Seq2[Update, error] {
	return func(yield func(Update, error) bool) {
		if len(from) == 0 {
			return
		}
		f := &listFollower{at: maps.Clone(from), types: make(map[string]string), yield: yield}
		if err := b.listing.events(ctx, f.request, f.handle); err != nil {
			yield(Update{}, err)
		}
	}
}

// listFollower is the state of a call of Follow.
//
// Invariant: exactly the bytes before at have been yielded.
type listFollower struct {
	at    map[string]Offset // offsets of the streams that are still followed
	types map[string]string
	yield func(Update, error) bool
}

func (f *listFollower) request() request {
	var streams []map[string]any
	for _, name := range slices.Sorted(maps.Keys(f.at)) {
		streams = append(streams, map[string]any{"stream_id": name, "offset": f.at[name]})
	}
	body, _ := json.Marshal(map[string]any{"streams": streams}) // strings never fail
	return request{
		method: http.MethodPost, query: url.Values{}, header: http.Header{headerContentType: {"application/json"}}, body: bytes.NewReader(body),
	}
}

func (f *listFollower) handle(e event) error {
	if e.name != "data" && e.name != "error" {
		return nil
	}
	var got struct {
		Name         string `json:"stream_id"`
		Next         Offset `json:"next_offset"`
		ContentType  string `json:"content_type"`
		UpToDate     bool   `json:"up_to_date"`
		Closed       bool
		Messages     json.RawMessage
		Text         string
		Base64       []byte
		Status       int
		Code, Detail string
	}
	if err := json.Unmarshal(e.data, &got); err != nil || f.at[got.Name] == "" {
		return fmt.Errorf("%w: event %.200q", ErrProtocol, e.data)
	}
	if got.ContentType != "" {
		f.types[got.Name] = got.ContentType
	}
	u := Update{Name: got.Name, ContentType: f.types[got.Name]}
	if e.name == "error" {
		u.Refused = &Error{
			Op: "follow", URL: got.Name, Status: got.Status, Title: http.StatusText(got.Status), Detail: got.Detail, Code: got.Code, Next: got.Next,
		}
	} else if err := checkNotRewound(f.at[got.Name], got.Next); err != nil {
		return err
	} else {
		u.Batch = Batch{Data: slices.Concat(got.Messages, []byte(got.Text), got.Base64), Next: got.Next, UpToDate: got.UpToDate, Closed: got.Closed}
	}
	f.at[got.Name] = got.Next
	if u.Closed || u.Refused != nil {
		delete(f.at, got.Name)
	}
	if !f.yield(u, nil) || len(f.at) == 0 {
		return errEnd
	}
	return nil
}

// Change is a report about the streams with a prefix.
type Change struct {
	Listed  // the stream's new state; its last one if it is deleted
	Deleted bool
	// Current is set in a marker without a stream: all streams that existed when the client
	// connected have been reported.
	Current bool
}

// Watch reports the streams whose names begin with prefix, and then each one that is created,
// grows, is closed or is deleted. Changes may be coalesced, but the final state is reported, also
// after a lost connection. An error is the last element. The caller may stop early.
func (b *Bucket) Watch(ctx context.Context, prefix string) iter.Seq2[Change, error] {
	return func(yield func(Change, error) bool) {
		w := &prefixWatcher{known: make(map[string]Listed), yield: yield}
		newRequest := func() request { return request{method: http.MethodGet, query: b.listQuery(prefix)} }
		if err := b.listing.events(ctx, newRequest, w.handle); err != nil {
			yield(Change{}, err)
		}
	}
}

// prefixWatcher is the state of a call of Watch. It turns repeated listings into their differences.
type prefixWatcher struct {
	known    map[string]Listed
	unlisted map[string]Listed // known, and not yet in the listing in progress
	yield    func(Change, error) bool
}

func (w *prefixWatcher) handle(e event) error {
	var changes []Change
	switch e.name {
	case "listing":
		w.unlisted = maps.Clone(w.known)
	case "listed":
		for _, name := range slices.Sorted(maps.Keys(w.unlisted)) {
			changes = append(changes, Change{Listed: w.known[name], Deleted: true})
			delete(w.known, name)
		}
		changes, w.unlisted = append(changes, Change{Current: true}), nil
	case "stream", "deleted":
		var l Listed
		if err := json.Unmarshal(e.data, &l); err != nil {
			return fmt.Errorf("%w: event %.200q", ErrProtocol, e.data)
		}
		delete(w.unlisted, l.Name)
		if old, known := w.known[l.Name]; e.name == "deleted" && known {
			changes = append(changes, Change{Listed: old, Deleted: true})
			delete(w.known, l.Name)
		} else if e.name == "stream" && l != old {
			changes, w.known[l.Name] = append(changes, Change{Listed: l}), l
		}
	}
	for _, c := range changes {
		if !w.yield(c, nil) {
			return errEnd
		}
	}
	return nil
}

// events passes events to take, reconnecting as needed, until take returns errEnd or an error is
// not retried.
func (s *Stream) events(ctx context.Context, newRequest func() request, take func(event) error) error {
	s.warnOfPool()
	attempts := s.retries()
	for {
		err := s.eventsOnce(ctx, newRequest(), func(e event) error {
			attempts.worked()
			return take(e)
		})
		if errors.Is(err, errEnd) {
			return nil
		}
		if err != nil {
			if err := attempts.failed(ctx, err); err != nil {
				return err
			}
		}
	}
}

func (s *Stream) eventsOnce(ctx context.Context, r request, take func(event) error) error {
	r.op, r.confirms = "follow", isEventStream
	r.query.Set("live", "sse")
	resp, err := s.send(ctx, r)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	events := newEventReader(resp.Body, s.maxBatch*2)
	for some := false; ; some = true {
		e, err := events.next()
		if err != nil {
			return classifyEnd(err, some)
		}
		if err := take(e); err != nil {
			return err
		}
	}
}
