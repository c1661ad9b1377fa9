package rafttest

import (
	"context"
	"errors"
	"io"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
)

// Transport is the raft.Transport of one group on one node.
type Transport struct {
	network *Network
	end     end
	inbox   chan raft.RPC
	closed  chan struct{}
	closing sync.Once
	check   atomic.Pointer[func() error]
	revise  atomic.Pointer[func(any) any]
}

var (
	_ raft.Transport   = (*Transport)(nil)
	_ raft.WithPreVote = (*Transport)(nil)
	_ raft.WithClose   = (*Transport)(nil)
)

const inboxSize = 16

// Transport creates the transport of a group on a node. It replaces any previous one.
func (n *Network) Transport(node string, group uint32) *Transport {
	t := &Transport{
		network: n, end: end{node, group},
		inbox: make(chan raft.RPC, inboxSize), closed: make(chan struct{}),
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	n.ends[t.end] = t
	return t
}

// Inject queues an RPC for the local Raft as if it had arrived over the network. It never blocks,
// and returns false if the inbox is full.
func (t *Transport) Inject(rpc raft.RPC) bool {
	select {
	case t.inbox <- rpc:
		return true
	default:
		return false
	}
}

// CheckResponses makes the transport call the given function before it sends each response. If the
// function returns an error, the transport returns that error instead of the response.
func (t *Transport) CheckResponses(check func() error) { t.check.Store(&check) }

// ReviseRequests lets the given function rewrite incoming requests before Raft gets them.
func (t *Transport) ReviseRequests(revise func(request any) any) { t.revise.Store(&revise) }

// Close implements raft.WithClose. It makes this endpoint unreachable.
func (t *Transport) Close() error {
	t.closing.Do(func() {
		close(t.closed)
		t.network.mu.Lock()
		defer t.network.mu.Unlock()
		if t.network.ends[t.end] == t {
			delete(t.network.ends, t.end)
		}
	})
	return nil
}

// ask delivers a request to another node, and returns the response.
func (t *Transport) ask(to raft.ServerAddress, command any, content io.Reader) (any, error) {
	ctx := context.Background() // every step below has its own timeout
	if err := t.network.Carry(ctx, t.end.node, string(to)); err != nil {
		return nil, err
	}
	peer, ok := t.network.find(string(to), t.end.group)
	if !ok {
		return nil, ErrRefused
	}
	response, err := peer.deliver(raft.RPC{Command: command, Reader: content})
	if err != nil {
		return nil, err
	}
	return response, t.network.Carry(ctx, string(to), t.end.node)
}

func (n *Network) find(node string, group uint32) (*Transport, bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	t, ok := n.ends[end{node, group}]
	return t, ok
}

// deliver passes a request to the local Raft, and waits for its response.
func (t *Transport) deliver(rpc raft.RPC) (any, error) {
	answers := make(chan raft.RPCResponse, 1)
	rpc.RespChan = answers
	if revise := t.revise.Load(); revise != nil {
		rpc.Command = (*revise)(rpc.Command)
	}
	late := time.NewTimer(timeout)
	defer late.Stop()
	select {
	case t.inbox <- rpc:
	case <-t.closed:
		return nil, ErrRefused
	case <-late.C:
		return nil, ErrLost
	}
	select {
	case answer := <-answers:
		if check := t.check.Load(); check != nil {
			if err := (*check)(); err != nil {
				return nil, err
			}
		}
		var held interface{ Held() bool }
		if response, ok := answer.Response.(*raft.InstallSnapshotResponse); ok && errors.As(answer.Error, &held) {
			response.Success = held.Held()
			return response, nil
		}
		return answer.Response, answer.Error
	case <-t.closed:
		return nil, ErrLost
	case <-late.C:
		return nil, ErrLost
	}
}
