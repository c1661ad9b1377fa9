package httpapi

import (
	"testing"

	"ursula/core/httpapi/access"
)

const (
	kept        = "public, max-age=60"
	keptShortly = "public, max-age=5, must-revalidate, stale-if-error=0"
	asked       = "public, max-age=0, must-revalidate, stale-if-error=0"
	shared      = "public, max-age=0, s-maxage=1, must-revalidate, stale-if-error=0"
)

// What ends at an open tail is outdated by the next append. What begins at the start may be of
// another stream soon, and so may what begins in the inherited part of a fork.
func TestCaching(t *testing.T) {
	s := serve(t, func(o *Options) { o.LongPoll = 1 })
	s.create("s", "text/plain", "abcdef")
	s.create("closed", "text/plain", "abc", hStreamClosed, "true")
	s.create("fork", "text/plain", "g", hForkedFrom, Root+"s")
	s.create("read", "text/plain", "abc", hStreamClosed, "true", hStreamTTL, "60")
	for _, c := range []struct{ target, want string }{
		{"s", asked},
		{"s?offset=" + offset(6), asked},
		{"s?offset=now", "no-store"},
		{"s?max_bytes=3", keptShortly},
		{"s?max_bytes=3&offset=-1", keptShortly},
		{"s?max_bytes=2&offset=" + offset(3), kept},
		{"s?max_bytes=3&offset=" + offset(3), asked},
		{"s?max_bytes=4&offset=" + offset(3), asked},
		{"closed", keptShortly},
		{"closed?offset=" + offset(0), keptShortly}, // another stream's offset
		{"closed?offset=" + offsetOf(2, 1), kept},
		{"closed?offset=" + offsetOf(2, 3), kept},
		{"fork?max_bytes=1&offset=" + offset(3), asked},
		{"s?offset=" + offset(3) + "&live=long-poll", shared},
		{"s?offset=" + offset(6) + "&live=long-poll", shared},
		{"s?offset=" + offset(3) + "&live=long-poll&max_bytes=1", kept},
		{"s?offset=now&live=long-poll", "no-store"},
		{"closed?offset=" + offsetOf(2, 3) + "&live=long-poll", kept},
		{"closed?offset=-1&live=long-poll", keptShortly},
		{"closed?offset=-1&live=sse", "no-cache, no-transform"},
		{"read", asked}, // or it would expire while it is read
		{"read?max_bytes=1", asked},
		{"none", "no-store"},
		{"closed?offset=" + offset(2), "no-store"}, // 410
	} {
		if got := s.do("GET", c.target, "").header.Get("Cache-Control"); got != c.want {
			t.Errorf("%s: Cache-Control: %s, want %s", c.target, got, c.want)
		}
	}
	s.expect(s.do("HEAD", "s", ""), 200, "Cache-Control", "no-store")
}

func TestCachingIsTurnedOff(t *testing.T) {
	s := serve(t, func(o *Options) { o.Uncached = true })
	s.create("s", "text/plain", "abcdef", hStreamClosed, "true")
	for _, query := range []string{"", "?offset=now", "?offset=-1&live=long-poll"} {
		s.expect(s.do("GET", "s"+query, ""), 200, "Cache-Control", "no-store")
	}
	s.expect(s.do("GET", "s?offset=-1&live=sse", ""), 200, "Cache-Control", "no-store, no-transform")
}

// Shared caches keep nothing that depends on a credential, however it is read.
func TestPrivateResponsesAreNotShared(t *testing.T) {
	for name, change := range map[string]func(*Options){
		"by policy": func(o *Options) { o.Access = grantFunc(func() access.Grant { return access.Grant{Private: true} }) },
		"by option": func(o *Options) { o.Private = true },
	} {
		s := serve(t, func(o *Options) { o.LongPoll = 1; change(o) })
		s.create("s", "text/plain", "abcdef")
		for target, want := range map[string]string{
			"s":                                    "private, max-age=0, must-revalidate",
			"s?max_bytes=2":                        "private, max-age=5",
			"s?max_bytes=2&offset=" + offset(2):    "private, max-age=60",
			"s?offset=-1&live=long-poll":           "private, max-age=0, must-revalidate",
			"s?live=long-poll&offset=" + offset(6): "private, max-age=0, must-revalidate",
		} {
			if got := s.do("GET", target, "").header.Get("Cache-Control"); got != want {
				t.Errorf("%s: %s: Cache-Control: %s, want %s", name, target, got, want)
			}
		}
	}
}

// A browser's cache would keep the token and the data after its user has signed out.
func TestReadsWithATokenInTheURLAreNotStored(t *testing.T) {
	for _, private := range []bool{false, true} {
		s := serve(t, func(o *Options) { o.Access = grantFunc(func() access.Grant { return access.Grant{Private: private} }) })
		s.expect(s.do("PUT", "s", "abc", "Content-Type", "text/plain", "Stream-Closed", "true"), 201)
		for _, query := range []string{"", "&max_bytes=2", "&offset=-1&live=long-poll"} {
			s.expect(s.do("GET", "s?token=t"+query, ""), 200, "Cache-Control", "no-store")
		}
		s.expect(s.do("GET", "s?token=t&offset=-1&live=sse", ""), 200, "Cache-Control", "no-store, no-transform")
	}
}

// A page of a limited read was at the tail, and then is not any more. If its tag stayed the
// same, the 304 could not take Stream-Up-To-Date back from a cache.
func TestTagTellsWhetherMoreFollows(t *testing.T) {
	s := serve(t, nil)
	s.create("s", "text/plain", "abc")
	before := s.do("GET", "s?max_bytes=3", "")
	s.expect(before, 200, "Etag", `"4096:0:3"`, hStreamUpToDate, "true")
	s.push("s", "text/plain", "d", false)
	s.expect(s.do("GET", "s?max_bytes=3", "", "If-None-Match", before.header.Get("Etag")), 200,
		"Etag", `"4096:0:3:m"`, hStreamUpToDate, "")
}
