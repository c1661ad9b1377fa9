package kubernetes

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"ursula/integration/chaos/clients"
	"ursula/integration/lib/harness"
	"ursula/integration/lib/wire"
)

// writers is enough to reach all groups.
const writers = 12

// load appends to streams until the test ends. Each writer repeats its append until it is
// acknowledged.
type load struct {
	t       *testing.T
	token   string
	session *clients.Session
	running sync.RWMutex // read-locked during each append
	acked   [writers]atomic.Int64
}

func startLoad(t *testing.T, address, token string) *load {
	l := &load{t: t, token: token, session: clients.NewSession()}
	var all sync.WaitGroup
	t.Cleanup(all.Wait)
	for i := range writers {
		client, stream := l.session.ClientOf(l.connect(address)), fmt.Sprint("stream-", i)
		harness.Await(t, func(ctx context.Context) error {
			if reply, err := client.Create(ctx, stream); err != nil || !reply.OK() {
				return fmt.Errorf("create %s: %v, %v", stream, reply, err)
			}
			return nil
		})
		all.Go(func() {
			for harness.Sleep(t.Context(), 100*time.Millisecond) {
				l.running.RLock()
				err := client.Produce(t.Context(), stream, 100)
				l.running.RUnlock()
				if err != nil {
					if t.Context().Err() == nil {
						t.Error(err)
					}
					return
				}
				l.acked[i].Add(1)
			}
		})
	}
	l.awaitProgress()
	return l
}

// connect returns a client that uses the cluster's DNS, and gives up on a pod that has vanished.
func (l *load) connect(address string) *wire.Client {
	dns := &net.Resolver{PreferGo: true, Dial: func(ctx context.Context, network, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, network, control+":53")
	}}
	return wire.Over("http://"+address+":4437", bearer{l.token, &http.Transport{
		DialContext: (&net.Dialer{Timeout: 2 * time.Second, Resolver: dns}).DialContext, ResponseHeaderTimeout: 15 * time.Second,
	}})
}

type bearer struct {
	token string
	next  http.RoundTripper
}

func (b bearer) RoundTrip(r *http.Request) (*http.Response, error) {
	r = r.Clone(r.Context())
	r.Header.Set("Authorization", "Bearer "+b.token)
	return b.next.RoundTrip(r)
}

// awaitProgress waits until each writer has had several more appends acknowledged.
func (l *load) awaitProgress() {
	l.t.Helper()
	var goals [writers]int64
	for i := range goals {
		goals[i] = l.acked[i].Load() + 10
	}
	for i, goal := range goals {
		harness.Until(l.t, fmt.Sprint("writer ", i, " goes on"), func() bool { return l.t.Failed() || l.acked[i].Load() >= goal })
	}
}

// paused calls f while no append is in progress.
func (l *load) paused(f func()) {
	l.running.Lock()
	defer l.running.Unlock()
	f()
}

// verify checks that each address has every acknowledged append, once and in order.
func (l *load) verify(addresses []string) {
	l.t.Helper()
	l.awaitProgress()
	var nodes []*wire.Client
	for _, address := range addresses {
		nodes = append(nodes, l.connect(address))
	}
	l.paused(func() {
		if err := l.session.Verify(l.t.Context(), nodes...); err != nil {
			l.t.Fatal(err)
		}
		var acked int64
		for i := range l.acked {
			acked += l.acked[i].Load()
		}
		l.t.Logf("%d nodes have all %d appends, which took %d requests", len(nodes), acked, len(l.session.Ops())-writers)
	})
}
