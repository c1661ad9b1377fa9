package streamcopy

import (
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
)

func TestASourceThatLeadsToTheDestinationIsRefused(t *testing.T) {
	for _, listed := range []bool{true, false} {
		from, to := newSites(t)
		to.create("other", asText, "") // the copy gets another incarnation than its source
		from.create("s/a", asText, "one")
		from.compact("s/a", "state")
		from.append("s/a", "two")
		newRun(from, to, false).finish(t, true)
		from.around = func(r *http.Request, _ func() *http.Response) (*http.Response, error) { return to.RoundTrip(r) }
		to.hide("s/ab", !listed)
		newRun(from, to, true, "a").finish(t, false, map[bool]string{true: "or SRC is a restored copy of DST", false: "may be the source itself"}[listed])
		expect(t, "copy", to.bootstrap("s/a"), "state|two")
	}
}

func TestAPageConfirmsNothingAboutTheSource(t *testing.T) {
	for _, status := range []int{http.StatusOK, http.StatusNotFound, http.StatusGone} {
		from, to := newSites(t)
		from.create("s/a", asText, "data")
		newRun(from, to, false).finish(t, true)
		from.around = func(*http.Request, func() *http.Response) (*http.Response, error) { return page(status), nil }
		newRun(from, to, true, "a", "b").finish(t, false, "2 failed")
		expect(t, "copies", fmt.Sprint(to.retained("s/a"), to.try("HEAD", "s/b", "").status), "data404")
	}
}

func TestASourceThatForksKeepCountsAsDeleted(t *testing.T) {
	from, to := newSites(t)
	from.create("s/a", asText, "data")
	from.create("s/ab", asText, "", "Stream-Forked-From", "/v1/stream/s/a")
	newRun(from, to, false).finish(t, true)
	from.do("DELETE", "s/a", "")
	from.hide("s/ab", true) // denies the listing
	newRun(from, to, true, "a").finish(t, true, "the copy was deleted", "does not show its bucket's usage")
}

func TestAcceptedChangesAreReadBack(t *testing.T) {
	for change, matches := range map[string]func(*http.Request) bool{
		"snapshot":   func(r *http.Request) bool { return r.Method == "PUT" && strings.Contains(r.URL.Path, "/snapshot/") },
		"trim":       func(r *http.Request) bool { return r.Method == "PUT" && strings.Contains(r.URL.Path, "/retention/") },
		"attributes": func(r *http.Request) bool { return r.Method == "PUT" && strings.Contains(r.URL.Path, "/attrs/") },
		"closure":    func(r *http.Request) bool { return r.Header.Get("Stream-Closed") != "" },
		"deletion":   func(r *http.Request) bool { return r.Method == "DELETE" },
	} {
		from, to := newSites(t)
		from.create("s/a", asText, "one", "Stream-Attrs", `{"title":"t"}`)
		from.compact("s/a", "state")
		from.do("POST", "s/a", "two", "Content-Type", asText, "Stream-Closed", "true")
		if change == "deletion" {
			newRun(from, to, false).finish(t, true)
			from.do("DELETE", "s/a", "")
		}
		to.around = func(r *http.Request, serve func() *http.Response) (*http.Response, error) {
			if !matches(r) {
				return serve(), nil
			}
			header := http.Header{
				"Stream-Next-Offset": {to.do("HEAD", "s/a", "").next()}, "Stream-Closed": {"true"},
				"Producer-Epoch": r.Header["Producer-Epoch"], "Producer-Seq": {"0"},
			}
			return &http.Response{StatusCode: http.StatusNoContent, Header: header, Body: http.NoBody}, nil
		}
		newRun(from, to, true).finish(t, false, "has accepted the "+change+", but")
	}
}

func TestARebuiltSourceNeitherContinuesNorReplacesACopy(t *testing.T) {
	for _, restart := range []bool{false, true} {
		for _, trim := range []bool{false, true} {
			from, to := newSites(t)
			first := from.create("s/a", asText, "AAA")
			r := newRun(from, to, true)
			r.passes(t.Context(), 1)
			if restart {
				r = newRun(from, to, true)
			}
			from.rebuild()
			expect(t, "offset", from.create("s/a", asText, "BBB"), first)
			if trim {
				from.compact("s/a", "state")
			}
			from.append("s/a", "z")
			r.finish(t, false, "the source was recreated", lostItsData)
			expect(t, "copy", to.retained("s/a"), "AAA")
		}
	}
}

func TestASourceWithoutItsDataConfirmsNoDeletion(t *testing.T) {
	from, to := newSites(t)
	from.create("busy", asText, "much more data")
	from.create("s/a", asText, "data")
	r := newRun(from, to, true)
	r.passes(t.Context(), 1)
	from.rebuild()
	newRun(from, to, true).finish(t, false, lostItsData)
	from.create("busy", asText, "new data")
	r.finish(t, false, lostItsData)
	expect(t, "copy", to.retained("s/a"), "data")
}

// inBuckets returns a run between two named buckets.
func inBuckets(from, to *site) *run {
	r := newRun(from, to, true)
	r.From.URL.Path, r.To.URL.Path = "/old-bucket/", "/new-bucket/"
	return r
}

func TestBuckets(t *testing.T) {
	from, to := newSites(t)
	put := func(s *site, path, body string) {
		r, _ := http.NewRequestWithContext(t.Context(), "PUT", "http://"+s.host+path, strings.NewReader(body))
		if response, err := s.RoundTrip(r); err != nil || response.StatusCode != http.StatusCreated {
			t.Fatal(path, response, err)
		}
	}
	put(from, "/old-bucket", "")
	put(from, "/old-bucket/a", "data")
	put(from, "/old-bucket/b", "data")
	r := inBuckets(from, to)
	r.finish(t, false, "2 failed")
	expect(t, "advice", strings.Count(r.messages.String(), "ursula ctl bucket create"), 1)

	put(to, "/new-bucket", "")
	inBuckets(from, to).finish(t, true)
	from.elapsed.Store(to.elapsed.Load())
	from.rebuild()
	inBuckets(from, to).finish(t, false, "2 failed", lostItsData)
	put(from, "/old-bucket", "")
	put(from, "/old-bucket/c", "more data than before")
	inBuckets(from, to).finish(t, false, "1 copied and verified, 2 failed", lostItsData)
}

func TestAnExpiryThatTheSourceLacks(t *testing.T) {
	from, to := newSites(t)
	from.create("s/chosen", asText, "one")
	to.create("s/chosen", asText, "", "Stream-TTL", "60")
	from.create("s/inherited", asText, "one", "Stream-TTL", "60")
	newRun(from, to, false).finish(t, true, "s/chosen: the source never expires")
	from.do("DELETE", "s/inherited", "")
	from.create("s/inherited", asText, "one")
	newRun(from, to, false).finish(t, false, "1 copied and verified, 1 failed", "  not copied: /v1/stream/s/inherited\n")
	newRun(from, to, true).finish(t, true)
	expect(t, "TTL", to.do("HEAD", "s/inherited", "").header.Get("Stream-TTL"), "")
}

func TestForeignDataOfTheTrimmedLengthIsNotVerified(t *testing.T) {
	from, to := newSites(t)
	from.create("s/a", asText, "one,")
	newRun(from, to, true).finish(t, true)
	to.append("s/a", "own")
	from.append("s/a", "two")
	from.compact("s/a", "state")
	newRun(from, to, true).finish(t, false, "may not be the source's")
	expect(t, "copy", to.retained("s/a"), "one,own")
}

// The run that has created the destination numbers its append differently from the one that
// overtakes it.
func TestTheCreatorIsOvertakenByAnotherRun(t *testing.T) {
	from, to := newSites(t)
	from.create("s/a", asText, "data")
	overtaken := false
	to.around = func(r *http.Request, serve func() *http.Response) (*http.Response, error) {
		if r.Method == "POST" && r.Header.Get("If-Match") != "" && !overtaken {
			overtaken = true
			newRun(from, to, false, "a").finish(t, true)
		}
		return serve(), nil
	}
	newRun(from, to, false, "a").finish(t, true)
	expect(t, "copy", fmt.Sprint(to.retained("s/a"), " ", overtaken), "data true")
}

// A proxy ends a response early by closing the connection, which is no error without a
// Content-Length.
func TestAShortPageIsReadAgain(t *testing.T) {
	for _, tagged := range []bool{true, false} {
		from, to := newSites(t)
		from.create("s/a", asText, "first and last")
		cut := false
		from.around = func(r *http.Request, serve func() *http.Response) (*http.Response, error) {
			response := serve()
			if r.Method == "GET" && r.URL.Query().Has("offset") && !cut {
				cut, response.ContentLength = true, -1
				response.Body = io.NopCloser(io.LimitReader(response.Body, 5))
				if !tagged {
					response.Header.Del("ETag")
				}
			}
			return response, nil
		}
		r := newRun(from, to, false, "a")
		r.passes(t.Context(), 1)
		r.finish(t, true)
		expect(t, "copy", fmt.Sprint(to.retained("s/a"), " ", cut), "first and last true")
	}
}

func TestAnotherRunAppendsBeforeTheCheckpointIsRead(t *testing.T) {
	from, to := newSites(t)
	from.create("s/a", asText, "one")
	newRun(from, to, false, "a").finish(t, true)
	from.append("s/a", "two")
	from.compact("s/a", "state")
	from.append("s/a", "three")
	overtaken := false
	to.around = func(r *http.Request, serve func() *http.Response) (*http.Response, error) {
		if r.Method == "POST" && !overtaken {
			overtaken = true
			newRun(from, to, false, "a").finish(t, true)
		}
		return serve(), nil
	}
	newRun(from, to, false, "a").finish(t, true)
	expect(t, "copy", fmt.Sprint(to.bootstrap("s/a"), " ", overtaken), "state|three true")
}

func TestANameWithoutAShortURL(t *testing.T) {
	for _, name := range []string{"streams", strings.Repeat("x", 200)} {
		from, to := newSites(t)
		for s, paths := range map[*site][]string{from: {"/old-bucket", "/v1/buckets/old-bucket/stream/" + name}, to: {"/new-bucket"}} {
			for _, path := range paths {
				r, _ := http.NewRequestWithContext(t.Context(), "PUT", "http://"+s.host+path, http.NoBody)
				if response, err := s.RoundTrip(r); err != nil || response.StatusCode != http.StatusCreated {
					t.Fatal(path, response, err)
				}
			}
		}
		inBuckets(from, to).finish(t, false, "use /v1/buckets/old-bucket/stream/")
		r := inBuckets(from, to)
		r.From.URL.Path = "/v1/buckets/old-bucket/stream/"
		r.finish(t, false, "use /v1/buckets/new-bucket/stream/")
	}
}
