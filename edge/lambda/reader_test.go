package lambda

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/base/backoff"
	"ursula/core/store"
	"ursula/core/stream"
)

// known is an archive with one stream.
type known struct {
	info stream.Info
	err  error
}

func (k known) Head(context.Context, stream.Name) (stream.Info, error) { return k.info, k.err }

func (k known) Read(context.Context, stream.Name, store.ReadRequest) (*store.Page, error) {
	if k.err != nil {
		return nil, k.err
	}
	return &store.Page{Info: k.info}, nil
}

// TestWhoAnswers asks for each kind of stream whether the bucket is enough.
func TestWhoAnswers(t *testing.T) {
	open := stream.Info{Expiry: stream.Forever(), Age: 3}
	closed := stream.Info{Expiry: stream.Forever(), Closed: true}
	renewed := stream.Info{Closed: true, Expiry: stream.Expiry{TTL: 60}}
	old := stream.Info{Expiry: stream.Forever(), Closed: true, Age: 61}
	whole, limited := store.ReadRequest{}, store.ReadRequest{Limited: true}
	for _, c := range []struct {
		what    string
		archive known
		request store.ReadRequest
		// url, last and read say whether the request is answered at the function URL, at that URL
		// without nodes, and through a load balancer.
		url, last, read bool
	}{
		{"an open stream", known{info: open}, whole, false, true, false},
		{"a part of it", known{info: open}, limited, true, true, true},
		{"a closed stream", known{info: closed}, whole, true, true, false},
		{"a part of it", known{info: closed}, limited, true, true, true},
		{"a stream with a sliding TTL", known{info: renewed}, limited, false, true, false},
		{"what no node has confirmed for a minute", known{info: old}, limited, false, true, false},
		{"a live read", known{info: closed}, store.ReadRequest{Live: true, Limited: true}, false, false, false},
		{"the end", known{info: closed}, store.ReadRequest{Now: true, Limited: true}, false, false, false},
		{"a stream that is missing", known{err: stream.ErrNotFound}, limited, false, false, false},
		{"a wrong offset", known{err: stream.ErrOffset}, limited, true, true, true},
		{"what the bucket does not have yet", known{err: store.ErrUnavailable}, limited, false, false, false},
	} {
		for name, r := range map[string]struct {
			Reader
			answers bool
		}{
			"the URL":         {Reader{Archive: c.archive}, c.url},
			"without nodes":   {Reader{Archive: c.archive, ServeStale: true}, c.last},
			"a load balancer": {Reader{Archive: c.archive, Limited: true}, c.read},
		} {
			if _, err := r.Read(t.Context(), "v1/s", c.request); errors.Is(err, store.ErrElsewhere) == r.answers {
				t.Errorf("%s, %s: %v", c.what, name, err)
			}
		}
	}
}

// hungBytes is an archive that is slow to find a stream, and never sends its bytes.
type hungBytes struct{ known }

func (h hungBytes) Read(ctx context.Context, _ stream.Name, r store.ReadRequest) (*store.Page, error) {
	time.Sleep(time.Second)
	return store.NewPage(ctx, h.info, 0, store.Piece{}, h, r.Max)
}

func (hungBytes) Fetch(ctx context.Context, _, _ uint64) (store.Piece, error) {
	return store.Piece{}, backoff.Sleep(ctx, time.Hour)
}

func (hungBytes) Close() {}

func TestABucketThatSendsNoBytesLeavesTheReadToANode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, began := Arrived(t.Context()), time.Now()
		time.Sleep(time.Second) // for the settings of the bucket
		r := Reader{Archive: hungBytes{known{info: stream.Info{Expiry: stream.Forever(), Closed: true, Tail: 5}}}}
		if _, err := r.Read(ctx, "v1/s", store.ReadRequest{Max: 5}); !errors.Is(err, store.ErrElsewhere) || time.Since(began) != archiveTimeout {
			t.Errorf("%v after %v", err, time.Since(began))
		}
	})
}

// refusing is an archive whose stream refuses every offset.
type refusing struct{ known }

func (r refusing) Head(context.Context, stream.Name) (stream.Info, error) { return r.info, nil }

// A recreated stream may be a fork, whose offsets have an earlier incarnation.
func TestOffsetsOfAnotherStreamGoToANode(t *testing.T) {
	info := stream.Info{ID: 5, Expiry: stream.Forever(), Closed: true}
	for name, c := range map[string]struct {
		from      stream.Offset
		refusal   error
		elsewhere bool
	}{
		"its start":                {stream.Offset{Incarnation: 5}, nil, false},
		"its trimmed start":        {stream.Offset{Incarnation: 5}, stream.ErrTrimmed, false},
		"another's start":          {stream.Offset{Incarnation: 4}, nil, true},
		"another's start, trimmed": {stream.Offset{Incarnation: 4}, stream.ErrTrimmed, true},
		"another's middle":         {stream.Offset{Position: 1, Incarnation: 4}, stream.ErrForeignOffset, true},
	} {
		a := refusing{known{info, c.refusal}}
		for _, r := range []Reader{{Archive: a}, {Archive: a, Alone: true}, {Archive: a, ServeStale: true}} {
			want := c.refusal
			if c.elsewhere && !r.Alone && !r.ServeStale {
				want = store.ErrElsewhere
			}
			if _, err := r.Read(t.Context(), "v1/s", store.ReadRequest{From: c.from}); !errors.Is(err, want) {
				t.Errorf("%s, alone %v, old %v: %v, want %v", name, r.Alone, r.ServeStale, err, want)
			}
		}
	}
}
