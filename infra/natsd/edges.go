package natsd

import (
	"context"
	"crypto/subtle"
	"net"
	"sync"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"ursula/core/base/backoff"
)

const (
	// maxEdges bounds the edges that are connected to this node's server.
	maxEdges = 64
	// fitnessPause is the time between two checks whether an edge should use another node.
	fitnessPause = time.Second
	// maxSubscriptions bounds those of one client, without awareness. Each takes about 0.9 KB on
	// every node.
	maxSubscriptions = 1 << 16
)

// edges joins the streams of edges to the server, as its clients.
type edges struct {
	server *server.Server
	unfit  func() bool
	slots  chan struct{} // semaphore for connected edges
	ctx    context.Context
	stop   context.CancelFunc
	work   sync.WaitGroup
}

func newEdges(s *server.Server, unfit func() bool) *edges {
	if unfit == nil {
		unfit = func() bool { return false }
	}
	e := &edges{server: s, unfit: unfit, slots: make(chan struct{}, maxEdges)}
	e.ctx, e.stop = context.WithCancel(context.Background())
	return e
}

// serve accepts the streams of edges until the listener is closed. Those beyond maxEdges are
// closed, and the edge tries another node.
func (e *edges) serve(l net.Listener) {
	for {
		remote, err := l.Accept()
		if err != nil {
			return
		}
		select {
		case e.slots <- struct{}{}:
			e.work.Go(func() { e.join(remote) })
		default:
			remote.Close()
		}
	}
}

// join carries bytes between an edge and the server until either ends, or the node is unfit.
func (e *edges) join(remote net.Conn) {
	defer func() { <-e.slots }()
	defer remote.Close()
	if e.unfit() {
		return
	}
	local, err := e.server.InProcessConn()
	if err != nil {
		return
	}
	joined, leave := context.WithCancel(e.ctx)
	var back sync.WaitGroup
	back.Go(func() {
		for backoff.Sleep(joined, fitnessPause) == nil && !e.unfit() {
		}
		remote.Close()
	})
	back.Go(func() { copyAndClose(remote, local) })
	copyAndClose(local, remote)
	leave()
	back.Wait()
}

// close ends the connections of all edges. The listener must be closed already.
func (e *edges) close() {
	e.stop()
	e.work.Wait()
}

// clientAuth authorizes the server's clients. This process sends the secret as its token and may do
// everything. All others are edges, which may publish only awareness. No client has a user name:
// the server would disconnect such clients whenever its routes change.
type clientAuth struct{ secret string }

var _ server.Authentication = clientAuth{}

// Check implements server.Authentication.
func (c clientAuth) Check(a server.ClientAuthentication) bool {
	if subtle.ConstantTimeCompare([]byte(a.GetOpts().Token), []byte(c.secret)) != 1 {
		a.RegisterUser(&server.User{Permissions: edgePermissions()})
	}
	return true
}

func edgePermissions() *server.Permissions {
	return &server.Permissions{
		Publish:   &server.SubjectPermission{Allow: []string{awarenessPrefix + "*"}},
		Subscribe: &server.SubjectPermission{Allow: []string{subjectPrefix + "*", awarenessPrefix + "*"}},
	}
}
