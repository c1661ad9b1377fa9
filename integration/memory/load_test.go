package memory

import (
	"bytes"
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"net"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"ursula/integration/lib/harness"
	"ursula/integration/lib/testtier"
	"ursula/integration/lib/wire"
)

// load is what clients do to some servers. Each of its phases fails the test if one of them dies.
type load struct {
	t       *testing.T
	servers []*harness.Server

	mu      sync.Mutex
	stored  map[string]int64 // acknowledged bytes by stream
	refused atomic.Int64
}

func newLoad(t *testing.T, servers ...*harness.Server) *load {
	return &load{t: t, servers: servers, stored: make(map[string]int64)}
}

// patience ends a test that makes no progress.
const patience = 10 * time.Minute

// until waits for a condition.
func (l *load) until(what string, holds func() bool) {
	l.t.Helper()
	for began := time.Now(); ; time.Sleep(20 * time.Millisecond) {
		for _, s := range l.servers {
			if !s.Alive() {
				l.t.Fatalf("before %s: %v has died", what, s)
			}
		}
		if holds() {
			return
		}
		if l.t.Failed() || time.Since(began) > patience {
			l.t.Fatalf("gave up before %s, with %d MiB stored and %d refusals", what, l.total()/mib, l.refused.Load())
		}
	}
}

func (l *load) total() (bytes int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, n := range l.stored {
		bytes += n
	}
	return bytes
}

// write runs writers, each with a stream of its own, and spread over the servers, until the
// function that it returns is called. The servers may push back, and give no other errors.
func (l *load) write(prefix string, writers, size int) (stop func()) {
	ctx, cancel := context.WithCancel(l.t.Context())
	body := make([]byte, size)
	_, _ = rand.NewChaCha8([32]byte{}).Read(body)
	random := testtier.Random(l.t)
	var all sync.WaitGroup
	for i := range writers {
		client, name := wire.Over(l.servers[i%len(l.servers)].URL(), newTransport(*overHTTP2)), fmt.Sprint(prefix, i)
		all.Go(func() {
			defer client.CloseIdleConnections()
			for created := false; ctx.Err() == nil; {
				if !created {
					reply, _ := client.Create(ctx, name, nil)
					created = reply.OK()
					continue
				}
				switch reply, err := client.Append(ctx, name, body); {
				case reply.OK():
					l.mu.Lock()
					l.stored[name] += int64(size)
					l.mu.Unlock()
				case err != nil, reply.Status == http.StatusServiceUnavailable, reply.Status == http.StatusTooManyRequests:
					l.refused.Add(1) // a refusal may close the connection before the body is sent
					harness.Sleep(ctx, time.Duration(200+random.IntN(800))*time.Millisecond)
				default:
					l.t.Errorf("append to %s: %v", name, reply)
					return
				}
			}
		})
	}
	stop = func() { cancel(); all.Wait() }
	l.t.Cleanup(stop)
	return stop
}

// writeMore waits until the writers have stored so many more bytes.
func (l *load) writeMore(bytes int64) {
	l.t.Helper()
	goal := l.total() + bytes
	l.until(fmt.Sprintf("%d MiB were stored", goal/mib), func() bool { return l.total() >= goal })
}

// untilFull waits until the writers are refused so many times in a row.
func (l *load) untilFull(refusals int64) {
	l.t.Helper()
	total, goal := int64(-1), int64(0)
	l.until("the writers were refused", func() bool {
		if now := l.total(); now != total {
			total, goal = now, l.refused.Load()+refusals
		}
		return l.refused.Load() >= goal
	})
}

// stallReaders has so many clients ask for the last bytes of each stream, and read nothing.
func (l *load) stallReaders(each, last int) {
	l.t.Helper()
	for name := range l.snapshot() {
		head, err := wire.New(l.servers[0].URL()).Head(l.t.Context(), name)
		tail, _ := wire.Position(head.Next())
		if err != nil || tail < int64(last) {
			continue
		}
		offset := fmt.Sprintf("%016d%s", tail-int64(last), head.Next()[16:])
		for i := range each {
			conn, err := net.Dial("tcp", strings.TrimPrefix(l.servers[i%len(l.servers)].URL(), "http://"))
			if err != nil {
				l.t.Fatal(err)
			}
			l.t.Cleanup(func() { conn.Close() })
			_ = conn.(*net.TCPConn).SetReadBuffer(4096)
			fmt.Fprintf(conn, "GET %s?offset=%s HTTP/1.1\r\nHost: localhost\r\n\r\n", wire.Path(name), offset)
		}
	}
}

func (l *load) snapshot() map[string]int64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return maps.Clone(l.stored)
}

// fold writes a State stream with so many bytes of distinct rows, and waits until it has a fold.
func (l *load) fold(size int) {
	l.t.Helper()
	const name = "/rooms/a"
	ctx, client, asJSON := l.t.Context(), wire.New(l.servers[0].URL()), wire.Type("application/json")
	do := func(method, target string, body []byte) {
		l.until(method+" "+target, func() bool {
			reply, _ := client.Do(ctx, method, target, body, asJSON)
			return reply.OK()
		})
	}
	do(http.MethodPut, "/rooms", []byte(`{"compact_state":true}`))
	do(http.MethodPut, name, nil)
	var rows [][]byte
	for n := 0; size > 0; n++ {
		rows = append(rows, fmt.Appendf(nil, `{"type":"t","key":"%d","value":{"a":1,"b":2,"c":3,"d":4},"headers":{"operation":"insert"}}`, n))
		size -= len(rows[n]) + 2
	}
	do(http.MethodPost, name, fmt.Appendf(nil, "[%s]", bytes.Join(rows, []byte(","))))
	l.until("the stream was folded", func() bool {
		head, _ := client.Head(ctx, name)
		at, _ := wire.Position(head.Header.Get("Stream-Compacted-Offset"))
		return at > 0
	})
}

// verify checks that every server shows all that was acknowledged.
func (l *load) verify() {
	l.t.Helper()
	for _, s := range l.servers {
		client := wire.New(s.URL())
		for name, stored := range l.snapshot() {
			var head wire.Reply
			l.until("HEAD of "+name, func() bool {
				head, _ = client.Head(l.t.Context(), name)
				return head.Status != 0 && !head.Unsure()
			})
			if tail, err := wire.Position(head.Next()); err != nil || tail < stored {
				l.t.Errorf("%s has %d bytes, and %d were acknowledged: %v, %v", name, tail, stored, head, err)
			}
		}
	}
}

// logPeaks logs the most memory that each server has had.
func (l *load) logPeaks(when string) {
	l.t.Helper()
	for i, s := range l.servers {
		logPeak(l.t, fmt.Sprintf("%s, server %d", when, i+1), s)
	}
}
