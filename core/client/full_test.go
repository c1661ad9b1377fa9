package client

import (
	"context"
	"errors"
	"net/http"
	"net/http/httptest"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

// direct is a transport that calls a handler, for a synctest bubble.
type direct struct{ http.Handler }

func (d direct) RoundTrip(r *http.Request) (*http.Response, error) {
	w := httptest.NewRecorder()
	d.ServeHTTP(w, r)
	resp := w.Result()
	resp.Request = r
	return resp, nil
}

func TestAWaitForRoomLeavesTheProducerUsable(t *testing.T) {
	for name, c := range map[string]struct {
		attempts       int
		deadline, hook time.Duration
		cancel         bool
		want           error // nil: the refusal
	}{
		"attempts run out":             {attempts: 3, deadline: time.Hour},
		"deadline":                     {attempts: 100, deadline: 5 * time.Second},
		"deadline during the hook":     {attempts: 100, deadline: 5 * time.Second, hook: time.Minute},
		"cancellation":                 {attempts: 100, deadline: time.Hour, cancel: true, want: context.Canceled},
		"deadline, unlimited attempts": {attempts: -1, deadline: time.Minute, want: context.DeadlineExceeded},
	} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), c.deadline)
			defer cancel()
			f := &fake{mediaType: "text/plain", refuse: slices.Repeat([]http.Handler{refusalCase{Status: 429, Code: codeBucketFull}}, 100)}
			reports := 0
			s, _ := Open("http://127.0.0.1/s", Options{HTTP: &http.Client{Transport: direct{f}}, Retry: Retry{Attempts: c.attempts, OnFailure: func(error) {
				reports++
				time.Sleep(c.hook)
				if c.cancel {
					cancel()
				}
			}}})
			p := s.Producer("p", 0, "text/plain")
			_, err := p.Append(ctx, []byte("a"))
			if _, bare := err.(*Error); reports != 1 || c.want == nil && !(bare && isBucketFull(err)) || c.want != nil && !errors.Is(err, c.want) {
				t.Errorf("%s: %v after %d reports", name, err, reports)
			}
			// The next append is stored, and its response is lost. It must count as this call's.
			f.refuse = append(f.refuse[:f.sent()], http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				f.append(httptest.NewRecorder(), r)
				w.WriteHeader(http.StatusBadGateway)
			}))
			if _, err := p.Append(t.Context(), []byte("b")); err != nil || f.stored() != "b" {
				t.Errorf("%s: the next append: %v, stored %q", name, err, f.stored())
			}
		})
	}
}
