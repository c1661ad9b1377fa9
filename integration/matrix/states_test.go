package matrix

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"ursula/integration/lib/wire"
)

// keepBytes is the bucket setting that trims streams of large messages to their last one, and
// leaves all others whole.
const keepBytes = 1000

// state is the history of a stream before an operation.
type state struct {
	name   string
	stream stream
	source func(*fixture) place // source of a fork, which inherits the first message
	cold   bool
}

func states() []*state {
	small, large := make([]string, 3), make([]string, 3)
	for i := range small {
		small[i], large[i] = fmt.Sprintf(`{"n":%d}`, i), fmt.Sprintf(`{"n":%d,"text":%q}`, i, strings.Repeat("x", keepBytes))
	}
	plain := stream{exists: true, messages: small}
	return []*state{
		{name: "absent"},
		{name: "deleted, with a fork", stream: stream{pinned: true}},
		{name: "plain", stream: plain},
		{name: "with a snapshot", stream: stream{exists: true, messages: small, snapshot: 2}},
		{name: "trimmed to its snapshot", stream: stream{exists: true, messages: small, snapshot: 2, first: 2}},
		{name: "trimmed by keep_bytes", stream: stream{exists: true, messages: large, first: 2}, cold: true},
		{name: "forked", stream: plain, source: func(f *fixture) place { return f.sibling(f.site.newName()) }},
		{name: "forked from another bucket", stream: plain, source: func(f *fixture) place { return place{inBucket, copies, f.site.newName()} }},
		{name: "closed", stream: stream{exists: true, messages: small, closed: true}},
		{name: "cold", stream: stream{exists: true, messages: small, snapshot: 2}, cold: true},
		{name: "cold and closed", stream: stream{exists: true, messages: small, snapshot: 2, closed: true}, cold: true},
	}
}

// fixture is a real stream in a state.
type fixture struct {
	place
	site    *site
	state   *state
	offsets [4]string // offsets before each record, and at the tail
	etag    string
}

// setup sends requests of the operator until one fails.
type setup struct {
	operator client
	err      error
}

// do returns the offset after what the request has written.
func (s *setup) do(ctx context.Context, r request) (next string) {
	if s.err != nil {
		return ""
	}
	var got *response
	if got, s.err = s.operator.must(ctx, r); s.err != nil {
		return ""
	}
	return got.header.Get("Stream-Next-Offset")
}

// forkAndDelete creates a stream with one message, forks it and deletes it. Only a fork in its own
// bucket holds its name.
func (s *setup) forkAndDelete(ctx context.Context, source *fixture, fork place, message string) (next string) {
	s.do(ctx, send("PUT", message)(source))
	next = s.do(ctx, request{method: "PUT", target: fork.path(), headers: []string{"Stream-Forked-From", source.path()}})
	s.do(ctx, send("DELETE", "")(source))
	if s.err == nil {
		s.err = source.compare(ctx, s.operator.server, stream{pinned: source.tenant == fork.tenant})
	}
	return next
}

// build creates the stream. Trimming by keep_bytes and eviction happen later, for all streams at
// once.
func (f *fixture) build(ctx context.Context) error {
	f.offsets, f.etag = [4]string{wire.Start, wire.Start, wire.Start, wire.Start}, `"absent"`
	want, s := f.state.stream, setup{operator: f.site.operator(f.site.node)}
	switch {
	case want.pinned:
		s.forkAndDelete(ctx, f, f.sibling(f.site.newName()), added)
		return s.err
	case !want.exists:
		return nil
	case f.state.source != nil:
		f.offsets[1] = s.forkAndDelete(ctx, &fixture{place: f.state.source(f), site: f.site}, f.place, want.messages[0])
	default:
		f.offsets[1] = s.do(ctx, send("PUT", want.messages[0])(f))
	}
	f.offsets[2] = s.do(ctx, send("POST", want.messages[1])(f))
	f.offsets[3] = s.do(ctx, send("POST", want.messages[2], "Stream-Closed", strconv.FormatBool(want.closed))(f))
	if want.snapshot > 0 {
		s.do(ctx, extension("PUT", "snapshot", want.snapshot, snapshotBody)(f))
	}
	if want.snapshot > 0 && want.first > 0 {
		s.do(ctx, extension("PUT", "retention", want.first, "")(f))
	}
	return s.err
}

// settle waits until the stream is trimmed as its state says, and notes its ETag.
func (f *fixture) settle(ctx context.Context) error {
	if !f.state.stream.exists {
		return nil
	}
	return await(ctx, "trim "+f.path(), func() (bool, error) {
		head, err := f.site.operator(f.site.node).must(ctx, send("HEAD", "")(f))
		if err != nil {
			return false, err
		}
		f.etag = head.header.Get("Etag")
		return head.header.Get("Stream-Record-First") == strconv.Itoa(f.state.stream.first), nil
	})
}

// compare returns an error if a server shows the stream otherwise than the model.
func (f *fixture) compare(ctx context.Context, server string, want stream) error {
	operator := f.site.operator(server)
	head, err := operator.do(ctx, send("HEAD", "")(f))
	switch {
	case err != nil:
		return err
	case !want.exists && head.status == want.missing():
		return nil
	case !want.exists || head.status != http.StatusOK:
		return fmt.Errorf("afterwards HEAD of %s gets %d, and the model is %+v", f.path(), head.status, want)
	}
	records, err := operator.must(ctx, get("record="+head.header.Get("Stream-Record-First"))(f))
	if err != nil {
		return err
	}
	attrs, err := operator.must(ctx, extension("GET", "attrs", 0, "")(f))
	if err != nil {
		return err
	}
	snapshot := ""
	if want.snapshot > 0 {
		snapshot = f.offsets[want.snapshot]
	}
	got := slices.Concat([]string{head.header.Get("Stream-Snapshot-Offset"), fmt.Sprint(head.header.Get("Stream-Closed") == "true")},
		attrs.messages, records.messages)
	if model := slices.Concat([]string{snapshot, fmt.Sprint(want.closed), attributes(want.title)}, want.retained()); !slices.Equal(got, model) {
		return fmt.Errorf("afterwards snapshot, closure, attributes and messages are %.60q, want %.60q", got, model)
	}
	return nil
}
