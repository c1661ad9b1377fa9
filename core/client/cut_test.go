package client

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"reflect"
	"strings"
	"testing"
	"testing/iotest"
	"time"

	"ursula/core/httpapi"
	"ursula/core/httpapi/access"
	"ursula/core/httpapi/httpapitest"
)

// badLink is a transport whose connection breaks whenever it has carried size bytes of responses.
type badLink struct {
	http.RoundTripper
	size, used int
	unframed   bool // responses end with the connection, so that a cut looks like their end
}

func (l *badLink) RoundTrip(r *http.Request) (*http.Response, error) {
	resp, err := l.RoundTripper.RoundTrip(r)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	data, err := io.ReadAll(resp.Body)
	body := io.Reader(bytes.NewReader(data))
	if left := l.size - l.used; len(data) <= left {
		l.used += len(data)
	} else if body, l.used = bytes.NewReader(data[:left]), 0; !l.unframed {
		body = io.MultiReader(body, iotest.ErrReader(io.ErrUnexpectedEOF))
	}
	if l.unframed {
		resp.ContentLength, resp.TransferEncoding, resp.Uncompressed = -1, nil, false
	}
	resp.Body = io.NopCloser(body)
	return resp, err
}

// history returns clients of a closed stream of 100 kB in 100 appends, with a snapshot after the
// tenth: over a good link, and over a bad one.
func history(t *testing.T, contentType string, link *badLink) (good, bad *Stream) {
	t.Helper()
	store := httpapitest.New()
	server := httptest.NewServer(httpapi.New(httpapi.Options{
		Access: access.AllowAll{}, Writer: store, Reader: store, Records: store, Tails: store, Buckets: store.Buckets(), Changes: store.Feed,
	}))
	t.Cleanup(server.Close)
	link.RoundTripper = server.Client().Transport
	good, _ = Open(server.URL+"/v1/stream/s", Options{HTTP: server.Client()})
	bad, _ = Open(good.URL(), Options{HTTP: &http.Client{Transport: link}, Retry: Retry{First: time.Nanosecond, OnFailure: func(error) {}}})
	_, _, err := good.Create(t.Context(), CreateOptions{ContentType: contentType})
	for i := 0; i < 100 && err == nil; i++ {
		var at Offset
		at, err = good.Append(t.Context(), strings.NewReader(fmt.Sprintf(`[["%0*d"]]`, 950+i, i)), AppendOptions{ContentType: contentType, Close: i == 99})
		if i == 9 && err == nil {
			_, err = good.PublishSnapshot(t.Context(), Snapshot{At: at, ContentType: "text/plain", Data: []byte("state")}, "")
		}
	}
	if err != nil {
		t.Fatal(err)
	}
	return good, bad
}

func TestABadLinkGivesTheResultsOfAGoodOne(t *testing.T) {
	for _, contentType := range []string{"application/json", "application/octet-stream"} {
		// content drops the white space between messages.
		content := func(b Batch, err error) (any, error) {
			if err != nil || !IsJSON(contentType) {
				return b, err
			}
			messages, err := Messages(b.Data)
			b.Data = nil
			return []any{b, messages}, err
		}
		for _, unframed := range []bool{false, true} {
			good, bad := history(t, contentType, &badLink{size: 30_000, unframed: unframed})
			for name, read := range map[string]func(*Stream) (any, error){
				"page":         func(s *Stream) (any, error) { return content(s.Page(t.Context(), Start, 0)) },
				"limited page": func(s *Stream) (any, error) { return content(s.Page(t.Context(), Start, 70_000)) },
				"bootstrap":    func(s *Stream) (any, error) { return s.Bootstrap(t.Context()) },
				"bootstrap after": func(s *Stream) (any, error) {
					snapshot, _ := good.Snapshot(t.Context())
					return s.BootstrapAfter(t.Context(), snapshot.At)
				},
				"long-poll": func(s *Stream) (any, error) {
					for b, err := range s.Tail(t.Context(), Start, LongPoll) {
						return content(b, err)
					}
					return nil, io.EOF
				},
				"SSE": func(s *Stream) (any, error) {
					var all []byte
					for b, err := range s.Tail(t.Context(), Start, SSE) {
						if err != nil {
							return nil, err
						}
						all = join(all, b.Data, IsJSON(contentType))
					}
					return content(Batch{Data: all}, nil)
				},
			} {
				want, err := read(good)
				got, failure := read(bad)
				if err != nil || failure != nil || !reflect.DeepEqual(got, want) {
					t.Errorf("%s of %s, unframed %t: the results differ; errors %v and %v", name, contentType, unframed, err, failure)
				}
			}
		}
	}
}

func TestAMessageThatTheLinkDoesNotCarryEndsTheRead(t *testing.T) {
	_, bad := history(t, "application/json", &badLink{size: 900})
	if _, err := bad.Page(t.Context(), Start, 0); !errors.Is(err, io.ErrUnexpectedEOF) {
		t.Errorf("page: %v", err)
	}
	if _, err := bad.Bootstrap(t.Context()); !errors.Is(err, io.ErrUnexpectedEOF) {
		t.Errorf("bootstrap: %v", err)
	}
}

// intercept is a transport that calls before ahead of each request.
type intercept struct {
	http.RoundTripper
	before func(*http.Request)
}

func (i intercept) RoundTrip(r *http.Request) (*http.Response, error) {
	i.before(r)
	return i.RoundTripper.RoundTrip(r)
}

func TestAStreamThatIsReplacedBetweenPiecesIsReadAsTheNewOne(t *testing.T) {
	types := []string{"application/json", "application/octet-stream"}
	for i, contentType := range types {
		for _, replacedAt := range []int{3, 4} { // before the first piece, and after it
			link, requests := &badLink{size: 30_000}, 0
			good, bad := history(t, contentType, link)
			link.RoundTripper = intercept{link.RoundTripper, func(*http.Request) {
				if requests++; requests != replacedAt {
					return
				}
				body := strings.Repeat("[1]", 30_000)
				if IsJSON(types[1-i]) {
					body = "[" + strings.Repeat("1234567,", 10_000) + "1]"
				}
				deleted := good.Delete(t.Context())
				if _, _, err := good.Create(t.Context(), CreateOptions{ContentType: types[1-i], Body: []byte(body)}); err != nil || deleted != nil {
					t.Error(deleted, err)
				}
			}}
			var got []byte
			for page, err := range bad.Pages(t.Context(), Start) {
				if err != nil {
					t.Fatal(err)
				}
				got = join(got, page.Data, IsJSON(types[1-i]))
			}
			want, err := good.Page(t.Context(), Start, 0)
			if err != nil || !bytes.Equal(bytes.Join(bytes.Fields(got), nil), bytes.Join(bytes.Fields(want.Data), nil)) {
				t.Errorf("%s, replaced at request %d: %d bytes, want %d; %v", contentType, replacedAt, len(got), len(want.Data), err)
			}
		}
	}
}

// A relay may drop the parameter.
func TestABootstrapRepeatsNothingIfAfterIsIgnored(t *testing.T) {
	link, requests := &badLink{size: 30_000}, 0
	good, bad := history(t, "application/octet-stream", link)
	link.RoundTripper = intercept{link.RoundTripper, func(r *http.Request) {
		if requests++; requests > 1 {
			link.size = 1 << 20
		}
		if r.URL.Query().Has("after") {
			r.URL.RawQuery = ""
		}
	}}
	want, err := good.Bootstrap(t.Context())
	got, failure := bad.Bootstrap(t.Context())
	if err != nil || failure != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("%d updates, want %d; errors %v and %v", len(got.Updates), len(want.Updates), err, failure)
	}
}
