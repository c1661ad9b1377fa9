package transporttest

import (
	"context"
	"net"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"ursula/infra/rpc/transport"
)

// Calls counts the system calls of a node on the connections that it dialed.
type Calls struct{ writes, reads atomic.Int64 }

// Count returns an option for the node whose system calls are counted.
func (c *Calls) Count() Option {
	return func(o *transport.Options) {
		o.Dial = func(ctx context.Context, address string) (net.Conn, error) {
			conn, err := new(net.Dialer).DialContext(ctx, "tcp", address)
			return counted{conn, c}, err
		}
	}
}

type counted struct {
	net.Conn
	calls *Calls
}

// Write implements net.Conn.
func (c counted) Write(b []byte) (int, error) {
	c.calls.writes.Add(1)
	return c.Conn.Write(b)
}

// Read implements net.Conn.
func (c counted) Read(b []byte) (int, error) {
	c.calls.reads.Add(1)
	return c.Conn.Read(b)
}

func cpu() time.Duration {
	var u syscall.Rusage
	_ = syscall.Getrusage(syscall.RUSAGE_SELF, &u)
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}

// Measure reports the processor time of the process, and the system calls that c counts.
func (c *Calls) Measure(b *testing.B, run func()) {
	b.ReportAllocs()
	began, writes, reads := cpu(), c.writes.Load(), c.reads.Load()
	b.ResetTimer()
	run()
	b.StopTimer()
	n := float64(b.N)
	b.ReportMetric(float64(cpu()-began)/n/1e3, "cpu-µs/op")
	b.ReportMetric(float64(c.writes.Load()-writes)/n, "writes/op")
	b.ReportMetric(float64(c.reads.Load()-reads)/n, "reads/op")
}

// Share shares b.N among n goroutines. Each is given its number and its share.
func Share(b *testing.B, n int, run func(i uint32, share int)) {
	var running sync.WaitGroup
	for i := range n {
		share := b.N / n
		if i < b.N%n {
			share++
		}
		running.Go(func() { run(uint32(i), share) })
	}
	running.Wait()
}
