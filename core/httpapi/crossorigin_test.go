package httpapi

import (
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"ursula/core/httpapi/httpapitest"
	"ursula/core/httpapi/origins"
)

func onlyLoopback(o *Options) { o.Origins, o.RefuseForeignReads = []string{origins.Loopback}, true }

func TestReadsOfForeignPagesAreRefused(t *testing.T) {
	s := serve(t, onlyLoopback)
	s.create("s", "text/plain", "private")
	for _, headers := range [][]string{
		{"Origin", "https://other.example"},
		{"Origin", "https://other.example", "Sec-Fetch-Site", "cross-site", "Referer", "http://localhost:3000/"},
		{"Origin", "null", "Sec-Fetch-Site", "cross-site"},
		{"Sec-Fetch-Site", "cross-site", "Sec-Fetch-Dest", "script"},
		{"Sec-Fetch-Site", "cross-site", "Sec-Fetch-Dest", "image", "Referer", "https://other.example/"},
		{"Sec-Fetch-Site", "cross-site", "Sec-Fetch-Dest", "iframe", "Sec-Fetch-Mode", "navigate"},
	} {
		for _, path := range []string{"s", "s?offset=-1&live=sse", "missing", "__ds/streams", "__ds/subscriptions"} {
			r := s.do("GET", path, "", headers...)
			if s.expect(r, 403, hAllowOrigin, ""); !strings.Contains(r.body, "--cors-origin") {
				t.Errorf("%s by %q: %s", path, headers, r.body)
			}
		}
		s.expect(s.do("HEAD", "s", "", headers...), 403)
	}
	form := []string{"Content-Type", "text/plain", "Origin", "https://other.example", "Sec-Fetch-Site", "cross-site", "Sec-Fetch-Dest", "document"}
	s.expect(s.do("POST", "s", "x", form...), 403)
}

func TestWhichPagesMayReadAndEmbed(t *testing.T) {
	s := serve(t, onlyLoopback)
	s.create("s", "image/png", "x")
	for _, c := range []struct {
		headers               []string
		allowed, policy, vary string
	}{
		{nil, "", "same-origin", "Origin"},
		{[]string{"Origin", "http://localhost:3000", "Sec-Fetch-Site", "cross-site"}, "http://localhost:3000", "same-origin", "Origin"},
		{[]string{"Referer", "http://localhost:3000/a", "Sec-Fetch-Site", "cross-site"}, "", "cross-origin", "Referer, Origin"},
		{[]string{"Sec-Fetch-Site", "same-origin"}, "", "same-origin", "Origin"},
		{[]string{"Sec-Fetch-Site", "cross-site", "Sec-Fetch-Dest", "document"}, "", "same-origin", "Origin"},
		// A foreign page embeds an image over plain HTTP.
		{[]string{"Referer", "http://other.example/"}, "", "same-origin", "Origin"},
	} {
		s.expect(s.do("GET", "s", "", c.headers...), 200, hAllowOrigin, c.allowed, "Cross-Origin-Resource-Policy", c.policy, "Vary", c.vary)
	}
}

func TestThePreflightOfAForeignPageIsLoggedOnce(t *testing.T) {
	var log strings.Builder
	h := newHandler(httpapitest.New(), func(o *Options) {
		onlyLoopback(o)
		o.Logger = slog.New(slog.NewTextHandler(&log, nil))
	})
	for _, c := range []struct {
		origin, allowed string
		warnings        int
	}{{"http://localhost:3000", "http://localhost:3000", 0}, {"https://other.example", "", 1}, {"https://other.example", "", 1}} {
		w, r := httptest.NewRecorder(), httptest.NewRequest(http.MethodOptions, Root+"s", nil)
		r.Header.Set("Origin", c.origin)
		h.ServeHTTP(w, r)
		if w.Code != http.StatusNoContent || w.Header().Get(hAllowOrigin) != c.allowed || strings.Count(log.String(), "--cors-origin") != c.warnings {
			t.Errorf("%s: %d %v, and the log has %q", c.origin, w.Code, w.Header(), log.String())
		}
	}
}
