package server

import (
	"net/http"
	"os"
	"strings"
	"testing"

	"ursula/cmd/ursula/config"
	"ursula/integration/lib/harness"
	"ursula/integration/lib/wire"
)

// onACopy returns a configuration with a copy of the stopped node's data directory.
func onACopy(t *testing.T, c config.Config) config.Config {
	t.Helper()
	original := c.Data
	c.Data = t.TempDir()
	if err := os.CopyFS(c.Data, os.DirFS(original)); err != nil {
		t.Fatal(err)
	}
	return c
}

// wantStatus returns a function that checks the outcome of a request.
func wantStatus(t *testing.T, status int) func(wire.Reply, error) wire.Reply {
	return func(r wire.Reply, err error) wire.Reply {
		t.Helper()
		if err != nil || r.Status != status {
			t.Fatalf("%v, %v, want %d", r, err, status)
		}
		return r
	}
}

func incarnationIn(offset string) string { return offset[strings.Index(offset, "_")+1:] }

func endAll(servers []running) {
	for _, s := range servers {
		s.end()
	}
}

// lostAppend is a stream of which the next start has the bytes up to kept, and lacks those up to
// lost.
type lostAppend struct{ kept, lost string }

// loseAnAppend returns the configurations of copies that lack an acknowledged append.
func loseAnAppend(t *testing.T, configs ...config.Config) (copies []config.Config, l lostAppend) {
	servers := run(t, configs...)
	c := clientOf(servers[0])
	wantStatus(t, http.StatusCreated)(c.Create(t.Context(), "a", nil))
	l.kept = appendAs(t, c, 0, "kept")
	endAll(servers)
	for _, each := range configs {
		copies = append(copies, onACopy(t, each))
	}
	servers = run(t, configs...)
	if l.lost = appendAs(t, clientOf(servers[0]), 1, "lost"); incarnationIn(l.lost) != incarnationIn(l.kept) {
		t.Fatalf("a restart has changed the incarnation: %s after %s", l.lost, l.kept)
	}
	endAll(servers)
	return copies, l
}

// appendAs appends to the stream "a" as a producer, and returns the next offset.
func appendAs(t *testing.T, c wire.Patient, seq int, data string) string {
	t.Helper()
	r, err := c.Append(t.Context(), "a", []byte(data), wire.Producer("p", 0, seq)...)
	if err != nil || !r.OK() {
		t.Fatalf("append %d: %v, %v", seq, r, err)
	}
	return r.Next()
}

func (l lostAppend) wantRefused(t *testing.T, c wire.Patient) {
	t.Helper()
	for _, mode := range []string{"", "&live=long-poll", "&live=sse"} {
		r := wantStatus(t, http.StatusGone)(c.Do(t.Context(), http.MethodGet, wire.Path("a")+"?offset="+l.lost+mode, nil))
		if r.Next() != l.kept {
			t.Errorf("the reader%s is sent to %q, want %s", mode, r.Next(), l.kept)
		}
	}
}

func TestAStartOnACopyIsARestore(t *testing.T) {
	t.Parallel()
	for name, configs := range map[string][]config.Config{
		"standalone": {plain(t)},
		"cluster":    trio(t, func() config.Config { return plain(t) }),
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			copies, l := loseAnAppend(t, configs...)
			servers := run(t, copies...)
			for _, s := range servers {
				l.wantRefused(t, clientOf(s))
				harness.Until(t, "the recovery", func() bool { return s.node.Directory().Suspicion() == "" })
			}
			endAll(servers) // the renewal outlasts a restart without a write

			servers = run(t, copies...)
			c := clientOf(servers[0])
			wantStatus(t, http.StatusConflict)(c.Append(t.Context(), "a", []byte("next"), wire.Producer("p", 0, 2)...))
			next := appendAs(t, c, 1, "other bytes")
			l.wantRefused(t, c)
			if r := wantStatus(t, http.StatusOK)(c.Read(t.Context(), "a", l.kept)); string(r.Body) != "other bytes" || r.Next() != next {
				t.Errorf("the surviving offset leads to %q and %s, want the new bytes and %s", r.Body, r.Next(), next)
			}
			endAll(servers)

			if again := appendAs(t, clientOf(run(t, copies...)[0]), 2, "more"); incarnationIn(again) != incarnationIn(next) {
				t.Errorf("a restart has changed the incarnation: %s after %s", again, next)
			}
		})
	}
}

func TestOneMemberOnACopyChangesNoOffset(t *testing.T) {
	t.Parallel()
	configs := trio(t, func() config.Config { return plain(t) })
	servers := run(t, configs...)
	first := wantStatus(t, http.StatusCreated)(clientOf(servers[0]).Create(t.Context(), "a", []byte("a"))).Next()
	servers[2].end()
	moved := run(t, onACopy(t, configs[2]))[0]
	harness.Until(t, "the recovery", func() bool { return moved.node.Directory().Suspicion() == "" })
	servers[0].end()
	if next := appendAs(t, clientOf(moved), 0, "b"); incarnationIn(next) != incarnationIn(first) {
		t.Errorf("the offset %s follows %s", next, first)
	}
}

// After a false alarm, a stream gets its new incarnation while clients use it.
func TestClientsOutlastARenewal(t *testing.T) {
	t.Parallel()
	original := plain(t)
	s := run(t, original)[0]
	wantStatus(t, http.StatusCreated)(clientOf(s).Create(t.Context(), "a", nil))
	appendAs(t, clientOf(s), 0, "first")
	middle, tail := appendAs(t, clientOf(s), 1, "second"), appendAs(t, clientOf(s), 2, "third")
	s.end()
	s = run(t, onACopy(t, original))[0]
	c, ctx := clientOf(s), t.Context()

	attributes := wire.Root + "__ds/attrs/a"
	tag := wantStatus(t, http.StatusOK)(c.Do(ctx, http.MethodGet, attributes, nil)).Header.Get("Etag")
	events, err := c.Follow(ctx, "a", tail)
	if err != nil {
		t.Fatal(err)
	}
	defer events.Close()
	reports, err := c.FollowList(ctx, []wire.Wanted{{Stream: "a", Offset: tail}})
	if err != nil {
		t.Fatal(err)
	}
	defer reports.Close()

	appendAs(t, c, 3, "A")
	appendAs(t, c, 4, "B")
	end := wantStatus(t, http.StatusNoContent)(c.Client.Append(ctx, "a", []byte("C"), wire.Closing())).Next()
	if incarnationIn(end) == incarnationIn(tail) {
		t.Fatalf("the offset %s follows %s", end, tail)
	}

	var got []byte
	for batch := (wire.Batch{}); !batch.Closed; got = append(got, batch.Data...) {
		if batch, err = events.Next(); err != nil {
			t.Fatal(err)
		}
		wantStatus(t, http.StatusOK)(c.Read(ctx, "a", batch.Next))
	}
	for report := (wire.Report{}); !report.Closed; got = append(got, report.Base64...) {
		if report, err = reports.Next(); err != nil {
			t.Fatal(err)
		}
		if report.Closed && report.Next != end {
			t.Errorf("the follower ends at %s, want %s", report.Next, end)
		}
	}
	if string(got) != "ABCABC" {
		t.Errorf("the reader and the follower get %q, want ABC each", got)
	}
	if got := wantStatus(t, http.StatusOK)(c.Read(ctx, "a", middle)).Header.Get("Cache-Control"); !strings.Contains(got, "max-age=60") {
		t.Errorf("a page from before the renewal has Cache-Control %q", got)
	}
	wantStatus(t, http.StatusNoContent)(c.Do(ctx, http.MethodPut, attributes, []byte(`{"title":"t"}`), wire.Type("application/json"), wire.Field{Name: "If-Match", Value: tag}))
}
