package cluster

import (
	"fmt"
	"io"
	"testing"

	"ursula/control/membership"
	"ursula/infra/rpc/transport"
)

func TestRefusalsThatMakeAMemberUnready(t *testing.T) {
	type links = []transport.LinkStatus
	var (
		up      = links{{Class: transport.ClassCall, Connected: true}}
		down    = links{{Class: transport.ClassCall, LastError: io.EOF}}
		refuses = links{{Class: transport.ClassCall, LastError: transport.ErrRefused}}
		empty   = links{{Class: transport.ClassLog, LastError: transport.ErrRefused}, up[0], {Class: transport.ClassBulk, LastError: transport.ErrRefused}}
	)
	var members membership.List
	for i, state := range []membership.State{membership.Active, membership.Draining, membership.Leaving, membership.Joining} {
		members.Members = append(members.Members, membership.Member{ID: fmt.Sprint(i), State: state})
	}
	for name, test := range map[string]struct {
		peers   []links // links of each member, in order
		unready bool
	}{
		"alone":                          {nil, false},
		"removed":                        {[]links{refuses, refuses}, true},
		"removed while a member is down": {[]links{refuses, down}, true},
		"removed together with another":  {[]links{refuses, down, up}, true},
		"a member has an old list":       {[]links{refuses, up}, false},
		"a member has lost its disk":     {[]links{empty, down}, false},
		"an invited node is another's":   {[]links{down, down, down, refuses}, false},
	} {
		var peers []transport.PeerStatus
		for i, l := range test.peers {
			peers = append(peers, transport.PeerStatus{ID: fmt.Sprint(i), Links: l})
		}
		if why := refusedBy(members, peers); (why != "") != test.unready {
			t.Errorf("%s: %q, want unready: %t", name, why, test.unready)
		}
	}
}
