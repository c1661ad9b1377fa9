package natsd

import (
	"bufio"
	"bytes"
	"context"
	"crypto/rand"
	"crypto/subtle"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"sync"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"ursula/core/base/backoff"
)

// The server dials a loopback listener to reach a peer. Any process on this machine can dial
// it, too. So nothing is done for a connection before it has sent the secret, which only the
// server knows.

// secretBytes is the length of a secret, which is new in each process.
const secretBytes = 32

func newSecret() string {
	var secret [secretBytes]byte
	rand.Read(secret[:]) // never fails
	return hex.EncodeToString(secret[:])
}

// maxConnect bounds the first line that a server sends: its CONNECT.
const maxConnect = 4 << 10

// serveLoopback opens a stream to the peer for each connection of this process's server.
func (x *proxy) serveLoopback(p *peer) {
	unidentified := make(chan struct{}, maxUnidentified)
	pause := backoff.Backoff{First: 50 * time.Millisecond, Longest: time.Second}
	for {
		local, err := p.listener.Accept()
		if errors.Is(err, net.ErrClosed) {
			return
		}
		if err != nil { // such as a shortage of file descriptors
			x.log.Warn("cannot accept a route", "peer", p.id, "error", err)
			time.Sleep(pause.Next())
			continue
		}
		pause.Reset()
		unidentified <- struct{}{}
		x.work.Go(func() {
			defer local.Close()
			own, err := x.authenticate(local)
			<-unidentified
			if err == nil {
				err = x.dialPeer(p, own)
			}
			if err != nil {
				x.log.Debug("no route", "peer", p.id, "error", err)
			}
		})
	}
}

var errNotOwn = errors.New("the connection is not from this process's server")

// authenticate returns the connection once it has sent the secret, and removes that from what
// it has sent: the peer does not need it, and the network must not see it.
func (x *proxy) authenticate(local net.Conn) (net.Conn, error) {
	defer context.AfterFunc(x.ctx, func() { local.Close() })()
	local.SetDeadline(time.Now().Add(openTimeout))
	in := bufio.NewReaderSize(local, maxConnect)
	line, err := in.ReadSlice('\n')
	if err != nil {
		return nil, fmt.Errorf("%w: %w", errNotOwn, err)
	}
	var connect struct{ Pass string }
	arguments, found := bytes.CutPrefix(line, []byte("CONNECT "))
	if !found || json.Unmarshal(arguments, &connect) != nil ||
		subtle.ConstantTimeCompare([]byte(connect.Pass), []byte(x.secret)) != 1 {
		return nil, errNotOwn
	}
	local.SetDeadline(time.Time{})
	redacted := strings.ReplaceAll(string(line), x.secret, "-")
	return replayConn{local, io.MultiReader(strings.NewReader(redacted), in)}, nil
}

// replayConn returns bytes that were already read from a connection, and then the rest.
type replayConn struct {
	net.Conn
	rest io.Reader
}

// Read implements net.Conn.
func (b replayConn) Read(p []byte) (int, error) { return b.rest.Read(p) }

// dialPeer opens a stream to the peer and joins it to the server's connection until one of
// them ends. Then the server dials again.
func (x *proxy) dialPeer(p *peer, local net.Conn) error {
	ctx, cancel := context.WithTimeout(x.ctx, openTimeout)
	defer cancel()
	remote, err := x.open(ctx, p.id)
	if err != nil {
		return err
	}
	defer remote.Close()
	remote.SetDeadline(time.Now().Add(openTimeout))
	if err := writePreamble(remote, x.self); err != nil {
		return err
	}
	return x.join(p, remote, local)
}

// allowList holds the connections that the server accepts as routes: those that this
// process has dialed itself. Any process on this machine can dial the route port. But no
// two connections to a port have the same address at the other end, so the address tells
// who dialed.
type allowList struct {
	mu        sync.Mutex
	addresses map[string]struct{}
}

var _ server.Authentication = (*allowList)(nil)

func newAllowList() *allowList { return &allowList{addresses: make(map[string]struct{})} }

// add allows a connection until remove. Call it before the connection carries anything.
func (l *allowList) add(route net.Conn) (remove func()) {
	address := route.LocalAddr().String()
	l.mu.Lock()
	defer l.mu.Unlock()
	l.addresses[address] = struct{}{}
	return func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		delete(l.addresses, address)
	}
}

// Check implements server.Authentication.
func (l *allowList) Check(c server.ClientAuthentication) bool {
	address := c.RemoteAddress()
	if address == nil {
		return false
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	_, own := l.addresses[address.String()]
	return own
}
