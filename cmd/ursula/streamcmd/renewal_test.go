package streamcmd

import (
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
	"sync/atomic"
	"testing"
)

func TestAProducerResumesAcrossRenewals(t *testing.T) {
	s := newServer(t, 0)
	const whole = "one\ntwo\naaaa\nz"
	for step := 1; step <= 4; step++ {
		url := s.create(typeText)
		for n := step; n < len(whole)+step; n += step {
			input := whole[:min(n, len(whole))]
			s.store.Renew()
			mustImport(t, input, url)
			mustImport(t, input, url)
			expectContent(t, url, input)
		}
	}
	url := s.create(typeJSON)
	for n := 1; n <= 3; n++ {
		s.store.Renew()
		mustImport(t, numbered(0, n), url)
		mustImport(t, numbered(0, n), url)
		expectContent(t, url, numbered(0, n))
	}
}

func TestTheLastLinesOfARenewedStreamAreReadNearItsTail(t *testing.T) {
	s := newServer(t, 0)
	log := s.create(typeText)
	for _, text := range []string{strings.Repeat("old\n", firstWindow), strings.Repeat("new\n", firstWindow), "last\n"} {
		do(t, text, "append", log)
		s.store.Renew()
	}
	do(t, "", "close", log)
	target, err := url.Parse(log)
	if err != nil {
		t.Fatal(err)
	}
	var sent atomic.Int64
	counter := httptest.NewServer(&httputil.ReverseProxy{
		Rewrite: func(r *httputil.ProxyRequest) {
			r.Out.URL.Scheme, r.Out.URL.Host = target.Scheme, target.Host
			r.Out.Header.Set("Accept-Encoding", "identity")
		},
		ModifyResponse: func(r *http.Response) error {
			sent.Add(r.ContentLength)
			return nil
		},
	})
	defer counter.Close()
	if got := do(t, "", "tail", "-n", "2", counter.URL+target.Path); got != "new\nlast\n" {
		t.Errorf("the last lines are %q", got)
	}
	if sent.Load() < firstWindow/2 || sent.Load() > 2*firstWindow {
		t.Errorf("the server has sent %d bytes", sent.Load())
	}
}
