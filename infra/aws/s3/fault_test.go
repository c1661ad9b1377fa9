package s3_test

import (
	"errors"
	"io"
	"net/http"
	"strings"
	"testing"

	"ursula/core/objstore"
	"ursula/infra/aws/s3"
	"ursula/infra/aws/s3/s3test"
	"ursula/integration/lib/s3proxy"
	"ursula/integration/lib/s3server"
)

// behind opens a new bucket behind a proxy.
func behind(t *testing.T, server *s3server.Server, proxy *s3proxy.Proxy) *s3.Store {
	o := s3test.Options(t, server)
	o.Endpoint = proxy.URL
	return s3test.Open(t, o)
}

// page answers as a server does that is not an S3 store.
func page(w http.ResponseWriter, r *http.Request, _ http.Handler) { http.NotFound(w, r) }

// TestNoAnswerIsUnavailable has every call fail in every way that says nothing of the
// object. A client that took one of them for "not there" would lose data.
func TestNoAnswerIsUnavailable(t *testing.T) {
	server := s3server.Start(t)
	proxy := s3proxy.Start(t, server)
	for name, fault := range map[string]s3proxy.Fault{
		"internal error": s3proxy.Refuse(500, "InternalError"),
		"slow down":      s3proxy.Refuse(503, "SlowDown"),
		"denied":         s3proxy.Refuse(403, "AccessDenied"),
		"no bucket":      s3proxy.Refuse(404, "NoSuchBucket"),
		"not a store":    page,
		"cut":            s3proxy.Cut(),
		"answer lost":    s3proxy.LoseAnswer(),
	} {
		b := behind(t, server, proxy)
		proxy.Set(s3proxy.Rule{Fault: fault})
		for call, do := range calls([]byte("content")) {
			err := do(t.Context(), b)
			if !errors.Is(err, objstore.ErrUnavailable) || errors.Is(err, objstore.ErrNotFound) || errors.Is(err, objstore.ErrConflict) {
				t.Errorf("%s, %s: %v", name, call, err)
			}
		}
	}
}

// TestTwoWritesAtOnce has the answer that S3 gives when it cannot tell which came first.
func TestTwoWritesAtOnce(t *testing.T) {
	server := s3server.Start(t)
	proxy := s3proxy.Start(t, server)
	b := behind(t, server, proxy)
	proxy.Set(s3proxy.Rule{Fault: s3proxy.Refuse(409, "ConditionalRequestConflict")})
	_, created := b.Create(t.Context(), "a.x")
	_, replaced := b.Replace(t.Context(), "a.x", "v")
	for _, err := range []error{created, replaced} {
		if !errors.Is(err, objstore.ErrConflict) {
			t.Error(err)
		}
	}
}

func TestHalfAnAnswer(t *testing.T) {
	server := s3server.Start(t)
	proxy := s3proxy.Start(t, server)
	b, content := behind(t, server, proxy), strings.Repeat("0123456789", 100_000)
	if err := b.Put(t.Context(), "a.x", []byte(content)); err != nil {
		t.Fatal(err)
	}
	proxy.Set(s3proxy.Rule{Op: s3proxy.Get, Fault: s3proxy.Truncate()})
	if n, err := b.Get(t.Context(), "a.x", make([]byte, 100_000), 5); n != 0 || !errors.Is(err, objstore.ErrUnavailable) || errors.Is(err, io.EOF) {
		t.Errorf("Get = %d, %v", n, err)
	}
	if _, _, err := b.Read(t.Context(), "a.x", 1<<20); !errors.Is(err, objstore.ErrUnavailable) {
		t.Errorf("Read = %v", err)
	}
}

// TestRefusalsAreRetriedALittle has a store that refuses twice, and one that refuses on.
func TestRefusalsAreRetriedALittle(t *testing.T) {
	server := s3server.Start(t)
	proxy := s3proxy.Start(t, server)
	b := behind(t, server, proxy)
	refuse := s3proxy.Rule{Op: s3proxy.Put, Times: 2, Fault: s3proxy.Refuse(503, "SlowDown")}
	proxy.Set(refuse)
	if err := b.Put(t.Context(), "a.x", []byte("a")); err != nil || proxy.Count(s3proxy.Put) != 3 {
		t.Errorf("%v after %d requests, not 3", err, proxy.Count(s3proxy.Put))
	}
	refuse.Op, refuse.Times = s3proxy.Get, 0
	proxy.Set(refuse)
	for range 20 {
		if _, err := b.Stat(t.Context(), "a.x"); !errors.Is(err, objstore.ErrUnavailable) {
			t.Error(err)
		}
	}
	if n := proxy.Count(s3proxy.Get); n > 25 {
		t.Errorf("20 calls made %d requests during an outage", n)
	}
}

// TestTheAnswerToAConditionalWriteIsLost expects it to be sent once: the conflict of a
// repeated one would look as if another writer had won.
func TestTheAnswerToAConditionalWriteIsLost(t *testing.T) {
	server := s3server.Start(t)
	proxy := s3proxy.Start(t, server)
	b := behind(t, server, proxy)
	lose := s3proxy.Rule{Op: s3proxy.Put, Times: 1, Fault: s3proxy.LoseAnswer()}
	for _, content := range []string{"first", "second"} {
		write := func() error {
			_, err := b.Create(t.Context(), "a.x", []byte(content))
			return err
		}
		if _, version, err := b.Read(t.Context(), "a.x", 100); err == nil {
			write = func() error {
				_, err := b.Replace(t.Context(), "a.x", version, []byte(content))
				return err
			}
		}
		proxy.Set(lose)
		lost, again := write(), write()
		if !errors.Is(lost, objstore.ErrUnavailable) || !errors.Is(again, objstore.ErrConflict) {
			t.Errorf("the %s write: %v, then %v", content, lost, again)
		}
		if there, _, err := b.Read(t.Context(), "a.x", 100); string(there) != content {
			t.Errorf("after the %s write the object is %q, %v", content, there, err)
		}
	}
	if n := proxy.Count(s3proxy.Put); n != 4 {
		t.Errorf("4 writes made %d requests", n)
	}
}
