package streamcopy

import (
	"errors"
	"net/http"
	"net/url"
	"testing"
	"time"
)

func TestADestinationBelowTheSourceIsRefusedThroughAnAlias(t *testing.T) {
	for _, follow := range []time.Duration{0, time.Millisecond} {
		s := newSite(t, "node", 0)
		s.create("s/a", asText, "data")
		r := newRun(s, s, false)
		r.To.URL.Host, r.To.URL.Path, r.Follow = "edge", "/v1/buckets/v1/stream/s/sub/", follow
		if err := r.Run(t.Context()); !errors.Is(err, errNested) {
			t.Errorf("%v:\n%s", err, &r.messages)
		}
		expect(t, "status", s.try("HEAD", "s/sub/a", "").status, http.StatusNotFound)
	}
}

func TestCopiesAreNotCopiedIfTheDestinationListsOnlyItsPrefix(t *testing.T) {
	s := newSite(t, "node", 0)
	s.create("s/a", asText, "data")
	s.around = func(r *http.Request, serve func() *http.Response) (*http.Response, error) {
		if r.URL.Host == "edge" && r.URL.Query().Get("prefix") == "s/a" {
			return refusal(http.StatusForbidden, "not-allowed"), nil
		}
		return serve(), nil
	}
	r := newRun(s, s, false)
	r.To.URL.Host, r.To.URL.Path = "edge", "/v1/stream/s/sub/"
	if err := r.Run(t.Context()); !errors.Is(err, errNested) {
		t.Errorf("%v:\n%s", err, &r.messages)
	}
	expect(t, "status", s.try("HEAD", "s/sub/sub/a", "").status, http.StatusNotFound)
}

func TestALongerPrefixOnAnotherServerIsNotBelowTheSource(t *testing.T) {
	from, to := newSites(t)
	to.create("s/a", asText, "data")
	from.create("s/a", asText, "data")
	from.create("s/sub/a", asText, "more")
	r := newRun(from, to, false)
	r.To.URL.Path += "sub/"
	r.passes(t.Context(), 2)
	r.finish(t, true, "2 copied")
}

func TestContainsKnowsTheFormsOfABucketsURL(t *testing.T) {
	at := func(path string) *Location { return &Location{URL: &url.URL{Scheme: "http", Host: "node", Path: path}} }
	buckets := [][]string{{"/v1/stream/", "/v1/streams/", "/v1/buckets/v1/stream/"}, {"/docs/", "/v1/buckets/docs/stream/"}, {"/docs2/"}}
	for i, sources := range buckets {
		for k, targets := range buckets {
			for _, from := range sources {
				for _, to := range targets {
					expect(t, from+" and "+to, at(from+"a/").Contains(at(to+"a/b/")), i == k)
					expect(t, from+" and "+to, at(from).Contains(at(to)), i == k)
					expect(t, from+" and "+to, at(from+"a/b/").Contains(at(to+"a/")), false)
				}
			}
		}
	}
}
