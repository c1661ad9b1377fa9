package proxy

import (
	"context"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/base/backoff"
	"ursula/core/store"
)

// named are servers that behave as their host names say.
type named struct{}

func (named) RoundTrip(r *http.Request) (*http.Response, error) {
	response := &http.Response{StatusCode: http.StatusOK, Body: io.NopCloser(strings.NewReader(r.URL.Host))}
	switch r.URL.Host {
	case "away":
		response.StatusCode = http.StatusServiceUnavailable
	case "full":
		response.StatusCode = http.StatusTooManyRequests
	case "patient": // has a long-poll timeout of three minutes
		if r.URL.Path != "/healthz" {
			return response, backoff.Sleep(r.Context(), 3*time.Minute)
		}
	case "quiet": // has a heartbeat of three minutes
		body, rest := io.Pipe()
		go func() {
			if backoff.Sleep(r.Context(), 3*time.Minute) == nil {
				_, _ = io.WriteString(rest, "quiet")
			}
			rest.CloseWithError(r.Context().Err())
		}()
		response.Body = body
	case "stuck":
		body, rest := io.Pipe()
		context.AfterFunc(r.Context(), func() { rest.CloseWithError(r.Context().Err()) })
		response.Body = body
	}
	if err := backoff.Sleep(r.Context(), map[string]time.Duration{"hung": time.Hour, "polling": 30 * time.Second}[r.URL.Host]); err != nil {
		return nil, err
	}
	return response, nil
}

func proxyTo(hosts string) *Proxy {
	s := &servers{transport: named{}}
	for host := range strings.FieldsSeq(hosts) {
		s.bases = append(s.bases, &url.URL{Scheme: "http", Host: host})
	}
	return &Proxy{s}
}

func TestOnlyReadsGoPastAHungServer(t *testing.T) {
	for _, row := range []struct {
		method, hosts string
		want          string // server that answers
		took          time.Duration
		then          string // server that answers the next request at once
	}{
		{http.MethodGet, "hung healthy", "healthy", time.Second, "healthy"},
		{http.MethodGet, "away healthy", "healthy", 0, "healthy"},
		{http.MethodGet, "polling hung", "polling", 30 * time.Second, ""},
		{http.MethodGet, "polling full", "polling", 30 * time.Second, ""},
		{http.MethodGet, "full healthy", "full", 0, ""},
		{http.MethodGet, "away full", "full", 0, ""},
		{http.MethodGet, "hung", "", maxSilence, ""},
		{http.MethodPost, "hung healthy", "", maxSilence, "healthy"},
		{http.MethodPost, "polling healthy", "polling", 30 * time.Second, ""},
	} {
		synctest.Test(t, func(t *testing.T) {
			p := proxyTo(row.hosts)
			expect := func(want string, after time.Duration) {
				w, began := httptest.NewRecorder(), time.Now()
				err := p.Pass(w, httptest.NewRequestWithContext(t.Context(), row.method, "/v1/stream/a", nil))
				if took := time.Since(began); w.Body.String() != want || took != after || errors.Is(err, store.ErrUnavailable) != (want == "") {
					t.Errorf("%+v: %q after %v, %v", row, w.Body, took, err)
				}
			}
			if expect(row.want, row.took); row.then != "" {
				expect(row.then, 0)
			}
		})
	}
}

func TestALiveReadWaitsForAServerThatAnswersProbes(t *testing.T) {
	for _, row := range []struct {
		query, hosts, want string
		took               time.Duration
	}{
		{"live=long-poll", "patient", "patient", 3 * time.Minute},
		{"live=long-poll", "hung patient", "patient", 3*time.Minute + time.Second},
		{"live=sse", "quiet", "quiet", 3 * time.Minute},
		{"live=long-poll", "hung", "", maxSilence + probeTimeout},
		{"live=false", "patient", "", maxSilence},
	} {
		synctest.Test(t, func(t *testing.T) {
			w, began := httptest.NewRecorder(), time.Now()
			err := proxyTo(row.hosts).Pass(w, httptest.NewRequestWithContext(t.Context(), http.MethodGet, "/v1/stream/a?"+row.query, nil))
			if took := time.Since(began); w.Body.String() != row.want || took != row.took || errors.Is(err, store.ErrUnavailable) != (row.want == "") {
				t.Errorf("%+v: %q after %v, %v", row, w.Body, took, err)
			}
		})
	}
}

func TestAResponseThatStallsIsBrokenOff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		defer func() {
			if failure := recover(); failure != http.ErrAbortHandler {
				t.Errorf("the handler ends with %v", failure)
			}
		}()
		ctx := context.WithValue(t.Context(), http.ServerContextKey, new(http.Server))
		_ = proxyTo("stuck").Pass(httptest.NewRecorder(), httptest.NewRequestWithContext(ctx, http.MethodGet, "/v1/stream/a", nil))
	})
}
