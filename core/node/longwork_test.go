package node

import (
	"io"
	"sync/atomic"
	"testing"
	"time"
)

func TestALeaderIsBusyWhileItSendsASnapshot(t *testing.T) {
	onTrio(t, withOneGroup, func(t *testing.T, c *trio) {
		name := numbered(0)
		mustCreate(t, c.peers[0].Node, creation(name, octets))
		leader, followers := c.leads(name)
		var busy atomic.Bool
		c.net.Bulk(func(_, _ string, content io.Reader) io.Reader {
			busy.Store(leader.host.Busy(0))
			return content
		})
		c.stop(followers[0])
		for range 2 * trailingLogs {
			mustAppend(t, leader.Node, addition(name, octets, []byte("x")))
		}
		compactAll(t, leader.Node)
		c.start(followers[0])
		time.Sleep(20 * time.Second)
		if after := leader.host.Busy(0); !busy.Load() || after {
			t.Errorf("busy during the transfer: %v, afterwards: %v", busy.Load(), after)
		}
	})
}
