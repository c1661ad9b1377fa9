package memory

import (
	"flag"
	"fmt"
	"net/http"
	"sync"
	"testing"

	"ursula/integration/cluster"
	"ursula/integration/lib/harness"
	"ursula/integration/lib/testtier"
	"ursula/integration/lib/wire"
)

// The gate repeats the tests with each of these flags.
var (
	overHTTP2   = flag.Bool("http2", false, "send the loads over HTTP/2")
	throughEdge = flag.Bool("edge", false, "send the loads of the operations through an edge")
)

func newTransport(http2 bool) *http.Transport {
	protocols := new(http.Protocols)
	protocols.SetHTTP1(!http2)
	protocols.SetUnencryptedHTTP2(http2)
	return &http.Transport{Protocols: protocols, MaxIdleConnsPerHost: 1024, DisableCompression: true}
}

// startWithEdge starts three nodes and an edge with one program, and returns the edge first.
func startWithEdge(t *testing.T, program string, args ...string) []*harness.Server {
	c := cluster.Start(t, cluster.Config{Binary: program, Edges: 1, Args: args, EdgeArgs: []string{"--pprof"}})
	if err := c.Edges()[0].WithBinary(program).Revive(t.Context()); err != nil {
		t.Fatal(err)
	}
	return serversOf(c.Node(4), c.Node(1), c.Node(2), c.Node(3))
}

func TestABurstOfUploadsOverHTTP2(t *testing.T) {
	testtier.LongOnly(t)
	harness.ParallelBusy(t)
	l, body := newLoad(t, startWithEdge(t, limited(t, 256*mib), "--groups", "3")...), make([]byte, 2*mib)
	for i, server := range l.servers[:2] {
		name := fmt.Sprint("s", i)
		if reply, err := wire.NewPatient(server.URL()).Do(t.Context(), http.MethodPut, wire.Path(name), nil); !reply.OK() {
			t.Fatal(reply, err)
		}
		var uploads sync.WaitGroup
		for range 1500 {
			uploads.Go(func() {
				client := wire.Over(server.URL(), newTransport(true))
				defer client.CloseIdleConnections()
				if reply, err := client.Append(t.Context(), name, body); reply.OK() {
					l.mu.Lock()
					defer l.mu.Unlock()
					l.stored[name] += int64(len(body))
				} else if err == nil && reply.Status != http.StatusServiceUnavailable {
					t.Error(reply)
				}
			})
		}
		uploads.Wait()
	}
	if l.total() == 0 {
		t.Error("no upload was stored")
	}
	l.verify()
	l.logPeaks("after the bursts")
}
