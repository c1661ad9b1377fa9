// Package cdn proves that shared caches before the server collapse equal reads, and never give a
// client what it may not have: bytes of a stream together with those of its successor, or what
// another client's credential permits. The caches are Varnish and nginx as docs/operate/cdn.md
// configures them. It also tests the proxies of infra/proxies, with healthy and with
// failing nodes.
package cdn

import (
	"context"
	"testing"

	"ursula/integration/front"
	"ursula/integration/lib/harness"
	"ursula/integration/lib/testtier"
	"ursula/integration/lib/wire"
)

const _ = testtier.Processes

func TestMain(m *testing.M) { harness.Main(m) }

// site is a cache before servers. Each serves the streams below the name of its field.
type site struct {
	cache                string // URL
	origin               *origin
	open, brief, guarded *wire.Client
	token                string // allows everything on the guarded one
}

// TestCaches runs each proof behind each cache.
func TestCaches(t *testing.T) {
	testtier.In(t, testtier.Proxies)
	harness.Parallel(t)
	flags, token := credentials(t)
	servers := map[string]string{
		"open":    harness.Start(t, harness.Config{}).URL(),
		"brief":   harness.Start(t, harness.Config{Args: []string{"--long-poll-timeout", "1s"}}).URL(),
		"guarded": harness.Start(t, harness.Config{Args: flags}).URL(),
	}
	for name, cache := range map[string]func(t testing.TB, listen string, servers ...front.Server) string{"varnish": front.Varnish, "nginx": front.CachingNginx} {
		t.Run(name, func(t *testing.T) {
			o := newOrigin(t, servers)
			s := &site{
				cache: cache(t, harness.Address(t, "127.0.0.1"), front.Server{Address: o.address}), origin: o, token: token,
				open: wire.New(servers["open"]), brief: wire.New(servers["brief"]), guarded: wire.New(servers["guarded"]),
			}
			t.Run("equal reads", s.equalReads)
			t.Run("buckets", s.bucketReads)
			t.Run("encodings", s.encodings)
			t.Run("equal long-polls", s.equalPolls)
			t.Run("equal long-polls in vain", s.equalPollsInVain)
			t.Run("streams made again", s.madeAgain)
			t.Run("credentials", s.credentials)
			t.Run("private long-polls", s.privatePolls)
			t.Run("the tail", s.tail)
			t.Run("the tail, together", s.tailTogether)
		})
	}
}

// change is a method of wire.Client that changes a stream.
type change func(ctx context.Context, stream string, body []byte, fields ...wire.Field) (wire.Reply, error)

// must changes a stream.
func must(t *testing.T, do change, stream, body string, fields ...wire.Field) wire.Reply {
	t.Helper()
	r, err := do(t.Context(), stream, []byte(body), fields...)
	if err != nil || !r.OK() {
		t.Errorf("%s: %v, %v", stream, r, err)
	}
	return r
}
