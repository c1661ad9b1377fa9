package server

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"ursula/cmd/ursula/config"
	"ursula/core/node"
)

// TestClientsLeaveAStoppingServer keeps one busy connection of each kind to a server behind a TCP
// balancer. All must move to the next server during the drain delay, and no request may fail.
func TestClientsLeaveAStoppingServer(t *testing.T) {
	t.Parallel()
	configs := []config.Config{plain(t), plain(t), plain(t)}
	for i := range configs {
		configs[i].Engine = node.Memory
	}
	configs[1].HTTPFront = config.HTTPStandard
	servers := run(t, configs...)
	for _, s := range servers {
		ask(t, speaking(t, 1, nil), "PUT", s.url+"s", "", "Connection", "close")
	}

	var target atomic.Int32 // the server that gets new connections
	kinds := []struct {
		version      int
		method, body string
		at           atomic.Int32 // the server that answered last, plus one
	}{{version: 1, method: "POST", body: "x"}, {version: 1, method: "HEAD"}, {version: 2, method: "POST", body: "x"}}
	ctx, stop := context.WithCancel(t.Context())
	var clients sync.WaitGroup
	defer clients.Wait()
	defer stop()
	for i := range kinds {
		k, client := &kinds[i], speaking(t, kinds[i].version, nil)
		var dialed atomic.Int32
		transport := client.Transport.(*http.Transport)
		transport.Protocols.SetUnencryptedHTTP2(k.version == 2)
		transport.DialContext = func(ctx context.Context, network, _ string) (net.Conn, error) {
			dialed.Store(target.Load())
			return new(net.Dialer).DialContext(ctx, network, servers[dialed.Load()].address)
		}
		clients.Go(func() {
			defer transport.CloseIdleConnections()
			for ctx.Err() == nil {
				r, _ := http.NewRequest(k.method, "http://localhost/v1/stream/s", strings.NewReader(k.body))
				r.Header.Set("Content-Type", "text/plain")
				response, err := client.Do(r)
				if err != nil || response.StatusCode/100 != 2 {
					t.Errorf("HTTP/%d %s: %v, %v", k.version, k.method, response, err)
					return
				}
				_, _ = io.Copy(io.Discard, response.Body)
				response.Body.Close()
				if k.at.Swap(dialed.Load()+1) != dialed.Load()+1 {
					t.Logf("HTTP/%d %s is at server %d", k.version, k.method, dialed.Load())
				}
				time.Sleep(time.Millisecond) // saves CPU
			}
		})
	}
	awaitClients := func() {
		for i := range kinds {
			await(t, func() (bool, string) {
				return kinds[i].at.Load() == target.Load()+1 || t.Failed(), fmt.Sprintf("client %d is not at server %d", i, target.Load())
			})
		}
	}
	awaitClients()
	for _, s := range servers[:2] {
		target.Add(1)
		s.state.SetStopping()
		awaitClients()
		s.end()
	}
}
