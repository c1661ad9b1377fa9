package client

import (
	"errors"
	"io"
	"iter"
	"maps"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"
)

// reply is a transport that gives the same answer to every request, and counts them.
type reply struct {
	status     int
	kind, body string
	header     http.Header
	sent       int
}

func (a *reply) RoundTrip(r *http.Request) (*http.Response, error) {
	a.sent++
	w := httptest.NewRecorder()
	maps.Copy(w.Header(), a.header)
	w.Header().Set(headerContentType, a.kind)
	w.WriteHeader(a.status)
	_, _ = io.WriteString(w, a.body)
	resp := w.Result()
	resp.Request = r
	return resp, nil
}

func (a *reply) options() Options {
	return Options{HTTP: &http.Client{Transport: a}, Retry: Retry{Attempts: 2, First: time.Nanosecond}}
}

func errorOf[T any](_ T, err error) error { return err }

func firstError[T any](all iter.Seq2[T, error]) error {
	for _, err := range all {
		return err
	}
	return nil
}

func TestAnswerOfAProxyIsNoSuccess(t *testing.T) {
	for _, a := range []*reply{
		{status: 200, kind: "text/html", body: "<h1>Back soon</h1>"},
		{status: 200, kind: "application/json", body: `{"status":"maintenance"}`},
		{status: 200, kind: "application/json", body: `[]`},
		{status: 200, kind: "application/json", body: `null`},
		{status: 200},
		{status: 202},
	} {
		ctx, data, q := t.Context(), []byte("x"), &Sequence{Producer: "p"}
		all, _ := OpenBuckets("http://127.0.0.1", a.options())
		b, _ := OpenBucket("http://127.0.0.1", "docs", a.options())
		s, _ := b.Stream("s")
		check := func(name string, requests int, err error) {
			t.Helper()
			if _, refused := errors.AsType[*Error](err); refused || !errors.Is(err, ErrUnconfirmed) || !errors.Is(err, ErrProtocol) || a.sent != requests {
				t.Errorf("%s, answered with %d %q: %v after %d requests, want %d", name, a.status, a.body, err, a.sent, requests)
			}
			a.sent = 0
		}
		_, _, err := s.Create(ctx, CreateOptions{})
		check("Create", 2, err)
		check("Head", 2, errorOf(s.Head(ctx)))
		check("Close", 2, errorOf(s.Close(ctx)))
		check("Delete", 1, s.Delete(ctx))
		check("DeleteIf", 2, s.DeleteIf(ctx, "e"))
		check("Append", 1, errorOf(s.Append(ctx, strings.NewReader("x"), AppendOptions{})))
		p := s.Producer("p", 0, "text/plain")
		check("Producer", 2, errorOf(p.Append(ctx, data)))
		check("unsettled Producer", 0, errorOf(p.Append(ctx, data)))
		check("AppendIf", 1, errorOf(s.AppendIf(ctx, data, Condition{ETag: "e"})))
		check("AppendIf of a producer", 2, errorOf(s.AppendIf(ctx, data, Condition{ETag: "e", Sequence: q})))
		check("AppendBatchIf", 2, errorOf(s.AppendBatchIf(ctx, [][]byte{data}, "text/plain", "e")))
		check("Transact", 1, errorOf(b.Transact(ctx, "k", Operation{})))
		check("Pages", 2, firstError(s.Pages(ctx, Start)))
		check("Tail", 2, firstError(s.Tail(ctx, Start, Auto)))
		check("Bootstrap", 2, errorOf(s.Bootstrap(ctx)))
		check("Snapshot", 2, errorOf(s.Snapshot(ctx)))
		check("PublishSnapshot", 2, errorOf(s.PublishSnapshot(ctx, Snapshot{At: "1"}, "")))
		check("Trim", 2, s.Trim(ctx, "1"))
		check("Attributes", 2, errorOf(s.Attributes(ctx)))
		check("SetAttributes", 2, s.SetAttributes(ctx, []byte("{}")))
		check("Streams", 2, firstError(b.Streams(ctx, "")))
		check("Linked", 2, errorOf(b.Linked(ctx, "")))
		check("Follow", 2, firstError(b.Follow(ctx, map[string]Offset{"s": Start})))
		check("Watch", 2, firstError(b.Watch(ctx, "")))
		check("List", 2, errorOf(all.List(ctx)))
		check("Describe", 2, errorOf(all.Describe(ctx, "docs")))
		check("Configure", 2, errorOf(all.Configure(ctx, "docs", nil)))
		check("Create of a bucket", 1, all.Create(ctx, "docs", nil))
		check("Purge", 2, all.Purge(ctx, "docs"))
	}
}

func TestLeastAnswersOfTheProtocolAreSuccesses(t *testing.T) {
	open := func(a reply) *Stream {
		s, _ := Open("http://127.0.0.1/s", a.options())
		return s
	}
	ctx, offset := t.Context(), http.Header{headerNext: {"1"}}
	for name, err := range map[string]error{
		"HEAD of an HTML stream": errorOf(open(reply{status: 200, kind: "text/html", header: offset}).Head(ctx)),
		"append with status 200": errorOf(open(reply{status: 200, header: offset}).Append(ctx, strings.NewReader("x"), AppendOptions{})),
		"duplicate":              errorOf(open(reply{status: 204, header: http.Header{headerProducerSeq: {"0"}}}).AppendOnce(ctx, Sequence{}, "", nil)),
		"delete":                 open(reply{status: 204}).Delete(ctx),
		"no attributes":          errorOf(open(reply{status: 200, body: "{}"}).Attributes(ctx)),
	} {
		if err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
}
