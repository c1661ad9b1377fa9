package server

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"slices"

	"ursula/cmd/ursula/config"
)

// RunWithSockets is Run with listening sockets that the process has inherited. Each takes the place
// of the listener that the configuration has at the same address. The caller keeps the files open.
func RunWithSockets(ctx context.Context, sockets []*os.File, c config.Config, log *slog.Logger, out io.Writer) error {
	inherited, err := matchSockets(sockets, []string{c.Listen, c.AdminListen, c.HealthListen, c.Cluster.Listen})
	if err != nil {
		return err
	}
	env := System()
	listen := env.Listen
	env.Listen = func(address string) (net.Listener, error) {
		if socket, ok := inherited[address]; ok {
			return net.FileListener(socket) // a copy, because an edge listens again for a successor of its cluster
		}
		return listen(address)
	}
	defer tuneCollector()()
	return RunIn(ctx, env, c, log, out)
}

// matchSockets returns the sockets by their configured addresses. Sockets are matched by address and
// not by name, so that the rules for ports beyond loopback judge the address that is really in use.
// A socket that matches none is an error: its clients would wait forever.
func matchSockets(sockets []*os.File, addresses []string) (map[string]*os.File, error) {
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
		matched[addresses[i]] = socket
	}
	return matched, nil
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
