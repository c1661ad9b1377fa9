package server

import (
	"context"
	"encoding/binary"
	"time"

	"ursula/core/base/rpc"
)

// resyncPause is the time between two messages, so that an overloaded node sends few.
const resyncPause = 100 * time.Millisecond

// tellResync tells the other nodes in which groups events may be missing that this node was to send: it has just begun
// to lead them, and the leader before may have kept its last events to itself, or it had no room for some. Nodes without
// a replica look at the streams that somebody waits for there.
func (c *member) tellResync(ctx context.Context) {
	for {
		select {
		case <-c.resync.Kicked():
		case <-ctx.Done():
			return
		}
		var groups []byte
		for group := range c.resync.Take() {
			groups = binary.LittleEndian.AppendUint32(groups, group)
		}
		for _, peer := range c.Links.PeerIDs() {
			c.Links.Tell(peer, rpc.Resync, groups)
		}
		select {
		case <-time.After(resyncPause):
		case <-ctx.Done():
		}
	}
}

// answerResync takes rpc.Resync.
func (c *member) answerResync(_ context.Context, _ string, groups []byte) ([]byte, error) {
	if c.Reconciler() == nil {
		return nil, rpc.ErrStarting
	}
	for ; len(groups) >= 4; groups = groups[4:] {
		c.node.Succeeded(binary.LittleEndian.Uint32(groups))
	}
	return nil, nil
}
