package natsd

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/url"
	"strings"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"ursula/core/awareness"
)

// unroutableAddress is the advertised route address. Servers gossip it, and dial each server that
// they learn of once. This address fails immediately and locally, so that only routes through the
// proxy are used.
const unroutableAddress = "255.255.255.255:1"

// noPort is an invalid client port, so that listening fails: all clients connect in process.
// DontListen would also disable the route port.
const noPort = 1 << 16

const routeUser = "ursula"

// serverOptions returns the options of a server with routes to addresses. Only the routes may
// differ between reloads.
func (n *Node) serverOptions(addresses []string) *server.Options {
	o := &server.Options{
		Host:             "127.0.0.1",
		Port:             noPort,
		NoSigs:           true,
		NoLog:            true,
		NoSystemAccount:  true,
		MaxPayload:       maxData + 4096,
		MaxPending:       4 << 20,
		WriteDeadline:    writeDeadline,
		MaxClosedClients: 16,
		// A new subscription may precede the end of an old one.
		MaxSubs: maxSubscriptions + 2*awareness.MaxChannels,
		Routes:  n.routes(addresses),

		CustomClientAuthentication: clientAuth{n.secret},
		CustomRouterAuthentication: n.allowed,

		Cluster: server.ClusterOpts{
			Name:     n.opts.Cluster,
			Host:     "127.0.0.1",
			Port:     server.RANDOM_PORT,
			Username: routeUser,
			// The password is for the loopback listeners; the allow list decides about routes.
			Password:     n.secret,
			Advertise:    unroutableAddress,
			NoAdvertise:  true,
			PoolSize:     1,
			Compression:  server.CompressionOpts{Mode: server.CompressionOff},
			PingInterval: 5 * time.Second,
			MaxPingsOut:  2,

			// Close a blocked route: its backlog takes memory, and late hints are useless.
			WriteDeadline: writeDeadline,
			WriteTimeout:  server.WriteTimeoutPolicyClose,
		},
	}
	if n.opts.Relay != nil {
		o.DontListen, o.Cluster, o.CustomRouterAuthentication = true, server.ClusterOpts{}, nil
	}
	return o
}

const writeDeadline = 2 * time.Second

func (n *Node) routes(addresses []string) []*url.URL {
	routes := make([]*url.URL, len(addresses))
	for i, address := range addresses {
		routes[i] = &url.URL{Scheme: "nats-route", Host: address, User: url.UserPassword(routeUser, n.secret)}
	}
	return routes
}

var errServer = errors.New("natsd: the server did not start")

// startServer starts a server, and returns when its own route port is open.
func (n *Node) startServer(options *server.Options) error {
	s, err := server.NewServer(options)
	if err != nil {
		return fmt.Errorf("%w: %w", errServer, err)
	}
	log := attachLog(s, n.opts.Logger, n.secret)
	s.Start()
	if n.opts.Relay != nil {
		n.relay, err = n.opts.Relay(s, n.secret)
	} else {
		err = awaitRoutePort(s, log.fatal)
	}
	if err != nil {
		s.Shutdown()
		return fmt.Errorf("%w: %w", errServer, err)
	}
	n.server, n.account = s, s.GlobalAccount()
	return nil
}

// awaitRoutePort waits for the port, which the server opens by itself soon after it was started.
// The server has no event for success, and reports a failure only to its logger.
func awaitRoutePort(s *server.Server, fatal <-chan string) error {
	again := time.NewTicker(time.Millisecond)
	defer again.Stop()
	for late := time.After(startLimit); s.ClusterAddr() == nil; {
		select {
		case <-again.C:
		case line := <-fatal:
			return errors.New(line)
		case <-late:
			return errors.New("no port for routes")
		}
	}
	return nil
}

// reload gives the running server other routes.
func (n *Node) reload(addresses []string) error {
	if n.relay != nil {
		return nil
	}
	if err := n.server.ReloadOptions(n.serverOptions(addresses)); err != nil {
		return fmt.Errorf("natsd: change routes: %w", err)
	}
	return nil
}

// serverLog is the server's logger. What the server takes for an error, such as a peer that is
// away, is routine here and is logged at debug level. Fatal errors are logged as errors. They do
// not end the process, which can serve without events.
type serverLog struct {
	log    *slog.Logger
	secret string      // left out of what is logged
	fatal  chan string // holds the first fatal error
}

var _ server.Logger = (*serverLog)(nil)

// attachLog gives the server its logger. The server formats its debug lines only if somebody will
// see them, and never traces messages.
func attachLog(s *server.Server, log *slog.Logger, secret string) *serverLog {
	l := &serverLog{log: log, secret: secret, fatal: make(chan string, 1)}
	s.SetLoggerV2(l, log.Enabled(context.Background(), slog.LevelDebug), false, false)
	return l
}

func (l *serverLog) line(format string, v []any) string {
	return strings.ReplaceAll(fmt.Sprintf(format, v...), l.secret, "[secret]")
}

func (l *serverLog) write(format string, v []any) {
	if !l.log.Enabled(context.Background(), slog.LevelDebug) {
		return
	}
	l.log.Debug("nats server", "line", l.line(format, v))
}

func (l *serverLog) Noticef(format string, v ...any) { l.write(format, v) }
func (l *serverLog) Warnf(format string, v ...any)   { l.write(format, v) }
func (l *serverLog) Errorf(format string, v ...any)  { l.write(format, v) }
func (l *serverLog) Debugf(format string, v ...any)  { l.write(format, v) }
func (l *serverLog) Tracef(format string, v ...any)  {}

// Fatalf implements server.Logger. Only the failure to listen on noPort is intended.
func (l *serverLog) Fatalf(format string, v ...any) {
	line := l.line(format, v)
	if strings.HasPrefix(line, fmt.Sprintf("Error listening on port: 127.0.0.1:%d,", noPort)) {
		l.write(format, v)
		return
	}
	l.log.Error("fatal error in the NATS server", "error", line)
	select {
	case l.fatal <- line:
	default:
	}
}
