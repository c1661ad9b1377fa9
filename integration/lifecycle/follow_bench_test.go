package lifecycle

import (
	"bytes"
	"context"
	"fmt"
	"net/http"
	"os"
	"regexp"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"ursula/integration/lib/harness"
	"ursula/integration/lib/wire"
)

const (
	followedStreams = 1000
	followWriters   = 10
	followRounds    = 10 // appends to each stream
)

// BenchmarkFollow compares clients that follow 1000 streams with one request each and with 1000
// each. Without any readers it measures the appends alone. Memory is live heap and stacks, without
// the kernel's socket buffers.
func BenchmarkFollow(b *testing.B) {
	for _, clients := range []int{1, 10} {
		b.Run(fmt.Sprint("clients=", clients), func(b *testing.B) {
			for b.Loop() {
				_, _, appends := measureFollow(b, 0, nil)
				for name, open := range map[string]opener{"singles": followSingly, "list": followAsList} {
					heap, rss, cpu := measureFollow(b, clients, open)
					b.ReportMetric(heap/float64(clients*followedStreams), name+"-heap-B/stream")
					b.ReportMetric(rss/float64(clients*followedStreams), name+"-RSS-B/stream")
					b.ReportMetric((cpu-appends)/float64(clients), name+"-us/delivery")
				}
				b.ReportMetric(appends, "us/append")
			}
		})
	}
}

// opener connects one client to all streams, and returns functions that wait for the next bytes of
// one of its requests.
type opener func(ctx context.Context, c *wire.Client) (readers []func() ([]byte, error), err error)

func followSingly(ctx context.Context, c *wire.Client) (readers []func() ([]byte, error), err error) {
	for i := range followedStreams {
		live, err := c.Follow(ctx, strconv.Itoa(i), "now")
		if err == nil {
			_, err = live.Next()
		}
		if err != nil {
			return nil, err
		}
		readers = append(readers, func() ([]byte, error) { batch, err := live.Next(); return batch.Data, err })
	}
	return readers, nil
}

func followAsList(ctx context.Context, c *wire.Client) ([]func() ([]byte, error), error) {
	var wanted []wire.Wanted
	for i := range followedStreams {
		wanted = append(wanted, wire.Wanted{Stream: strconv.Itoa(i), Offset: "now"})
	}
	reports, err := c.FollowList(ctx, wanted)
	for n := 0; n < followedStreams && err == nil; {
		var r wire.Report
		if r, err = reports.Next(); r.Event != "" {
			n++
		}
	}
	return []func() ([]byte, error){func() ([]byte, error) { r, err := reports.Next(); return r.Base64, err }}, err
}

// measureFollow returns the bytes by which a new server grows for its readers, and its microseconds
// of CPU for each append.
func measureFollow(b *testing.B, clients int, open opener) (heap, rss, cpu float64) {
	s := harness.Start(b, harness.Config{Args: []string{"--pprof", "--sse-rotate", "1h"}})
	defer s.Kill()
	ctx, cancel := context.WithCancel(b.Context())
	var reading sync.WaitGroup
	defer reading.Wait()
	defer cancel()
	c, payload := wire.New(s.URL()), bytes.Repeat([]byte("x"), 256)
	eachStream(b, 1, func(name string) (wire.Reply, error) { return c.Create(ctx, name, nil) })
	heapBefore, rssBefore := memoryOf(b, s)
	var received atomic.Int64
	for range clients {
		readers, err := open(ctx, wire.New(s.URL()))
		if err != nil {
			b.Fatal(err)
		}
		for _, next := range readers {
			reading.Go(func() {
				for data, err := next(); err == nil; data, err = next() {
					received.Add(int64(len(data)))
				}
			})
		}
	}
	heap, rss = memoryOf(b, s)
	began := cpuOf(b, s)
	eachStream(b, followRounds, func(name string) (wire.Reply, error) { return c.Append(ctx, name, payload) })
	harness.Until(b, "every delivery", func() bool { return received.Load() == int64(clients*followedStreams*followRounds*len(payload)) })
	return heap - heapBefore, rss - rssBefore, (cpuOf(b, s) - began) / (followedStreams * followRounds)
}

// eachStream sends requests for all streams in turn, at most 2000 a second, so that all kinds of
// readers see the same load.
func eachStream(b *testing.B, rounds int, send func(name string) (wire.Reply, error)) {
	var writers sync.WaitGroup
	for w := range followWriters {
		writers.Go(func() {
			tick := time.NewTicker(followWriters * time.Second / 2000)
			defer tick.Stop()
			for i := w; i < rounds*followedStreams; i += followWriters {
				<-tick.C
				if reply, err := send(strconv.Itoa(i % followedStreams)); err != nil || !reply.OK() {
					b.Error(reply, err)
					return
				}
			}
		})
	}
	writers.Wait()
}

// memoryOf returns the live heap with the stacks, and the RSS, after garbage collections that also
// empty the pools.
func memoryOf(b *testing.B, s *harness.Server) (heap, rss float64) {
	var profile []byte
	for range 3 {
		var err error
		if profile, err = harness.Get(b.Context(), http.DefaultClient, s.AdminURL()+"/debug/pprof/heap?gc=1&debug=1"); err != nil {
			b.Fatal(err)
		}
	}
	return numberIn(b, profile, `HeapAlloc = (\d+)`) + numberIn(b, profile, `Stack = (\d+)`), 1024 * numberIn(b, procFile(b, s, "status"), `VmRSS:\s*(\d+)`)
}

func cpuOf(b *testing.B, s *harness.Server) (microseconds float64) {
	const perTick = 10_000
	stat := procFile(b, s, "stat")
	return perTick * (numberIn(b, stat, `\) (?:\S+ ){11}(\d+)`) + numberIn(b, stat, `\) (?:\S+ ){12}(\d+)`))
}

func procFile(b *testing.B, s *harness.Server, name string) []byte {
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/%s", s.Pid(), name))
	if err != nil {
		b.Fatal(err)
	}
	return text
}

func numberIn(b *testing.B, text []byte, pattern string) float64 {
	found := regexp.MustCompile(pattern).FindSubmatch(text)
	if found == nil {
		b.Fatalf("no %s", pattern)
	}
	n, _ := strconv.ParseFloat(string(found[1]), 64)
	return n
}
