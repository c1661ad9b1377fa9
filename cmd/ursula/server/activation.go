package server

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"runtime/debug"
	"slices"
	"time"

	"ursula/cmd/ursula/config"
	"ursula/control/agent/wantedfile"
	"ursula/infra/timerslack"
)

// RunWithSockets is Run with listening sockets that the process has inherited. Each takes the place
// of the listener that the configuration has at the same address. The caller keeps the files open.
// For logDropped and unusableOriginals, see Environment.
func RunWithSockets(ctx context.Context, sockets []*os.File, c config.Config, log *slog.Logger, logDropped func() int64,
	unusableOriginals func() []string, out io.Writer) error {
	env := System()
	listen, err := inheritSockets(sockets, []string{c.Listen, c.AdminListen, c.HealthListen, c.Cluster.Listen}, env.Listen)
	if err != nil {
		return err
	}
	env.Listen, env.FreeMemory = listen, debug.FreeOSMemory
	env.LogDropped, env.UnusableOriginals = logDropped, unusableOriginals
	systemShares(&c).apply(&env, &c, log)
	collector := tuneCollector(env.Memory)
	defer collector.stop()
	env.ShortOfMemory, env.OutOfMemory = collector.short.Load, collector.exhausted
	env.ShortOfCPU = newSaturation(schedulingLatencies).isShort
	timer, err := timerslack.NewTimer()
	if err != nil {
		return err
	}
	defer timer.Close()
	// The timer fails only once the server has stopped.
	env.SleepUntil = func(t time.Time) { _ = timer.SleepUntil(t) }
	if c.Cluster.Enabled() && !c.Edge() {
		following, stop := context.WithCancel(ctx)
		defer stop()
		env.Wanted = wantedfile.Follow(following, env.FS, c.Data)
	}
	return RunIn(ctx, env, c, log, out)
}

// listenFunc is the type of Environment.Listen.
type listenFunc = func(address string) (net.Listener, error)

// inheritSockets returns listen with the sockets in place of their addresses. Sockets are matched
// by address and not by name, so that the rules for ports beyond loopback check the address that is
// really in use. A socket that matches none is an error: its clients would wait forever.
func inheritSockets(sockets []*os.File, addresses []string, listen listenFunc) (listenFunc, error) {
	matched := map[string]*os.File{}
	for _, socket := range sockets {
		l, err := net.FileListener(socket)
		if err != nil {
			return nil, fmt.Errorf("inherited socket %s: %w", socket.Name(), err)
		}
		bound := l.Addr()
		l.Close()
		i := slices.IndexFunc(addresses, func(address string) bool { return matched[address] == nil && sameAddress(address, bound) })
		if i < 0 {
			return nil, fmt.Errorf("inherited socket %s: set --listen, --admin-listen, --health-listen or --cluster-listen to its address", bound)
		}
		// An edge listens again for a successor of its cluster, at the address that its listener
		// reported.
		matched[addresses[i]], matched[bound.String()] = socket, socket
	}
	return func(address string) (net.Listener, error) {
		if socket, ok := matched[address]; ok {
			return net.FileListener(socket) // a copy, so closing it leaves the socket open
		}
		return listen(address)
	}, nil
}

// sameAddress treats all spellings of the wildcard address as equal, as net.Listen does.
func sameAddress(configured string, bound net.Addr) bool {
	got, ok := bound.(*net.TCPAddr)
	want, err := net.ResolveTCPAddr("tcp", configured)
	if !ok || err != nil || got.Port != want.Port {
		return false
	}
	return got.IP.Equal(want.IP) || got.IP.IsUnspecified() && (want.IP == nil || want.IP.IsUnspecified())
}
