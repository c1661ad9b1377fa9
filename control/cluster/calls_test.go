package cluster

import (
	"bytes"
	"context"
	"errors"
	"testing"

	"ursula/core/base/rpc"

	"ursula/control/admin"
	"ursula/control/membership"
	"ursula/core/feed"
	"ursula/core/routing"
	"ursula/core/subscription"
	"ursula/core/subscription/subscriptiontest"
	"ursula/infra/rpc/transport"
)

// peer is a node that answers one method.
type peer struct {
	rpc.Caller
	id, caller string
	method     rpc.Method
	handler    rpc.Handler
}

func (p *peer) Handle(m rpc.Method, h rpc.Handler) { p.method, p.handler = m, h }

func (p *peer) Call(ctx context.Context, id string, m rpc.Method, payload ...[]byte) ([]byte, error) {
	switch {
	case id != p.id:
		return nil, rpc.ErrUnreachable
	case m != p.method:
		return nil, rpc.Unanswered(uint32(m))
	}
	return p.handler(ctx, p.caller, bytes.Join(payload, nil))
}

// TestAHandoverSucceedsOnlyWithTheDriver asks a node that is starting, one that does not
// lead, one that does, and finds nobody to ask.
func TestAHandoverSucceedsOnlyWithTheDriver(t *testing.T) {
	metadata := subscriptiontest.NewMetadata()
	m, err := subscription.Open(metadata, subscriptiontest.NewStreams(), subscription.Options{Sender: subscriptiontest.NewEndpoint(), Feed: feed.New(feed.Options{})})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(m.Close)
	other, leader, here := &peer{id: "2", caller: "1"}, "2", false
	handOver := HandOver(other, func(string) (string, bool) { return leader, here })
	want := func(when string, want error) {
		t.Helper()
		if err := handOver(t.Context(), "s"); !errors.Is(err, want) {
			t.Errorf("%s: %v, want %v", when, err, want)
		}
	}
	want("the other node starts", rpc.ErrStarting)
	ServeHandOver(other, m)
	metadata.Hide(subscription.Home("s"))
	want("it does not lead", subscription.ErrElsewhere)
	metadata.Hide()
	want("it leads", nil)
	leader = ""
	want("nobody leads", errNoDriver)
	leader, here = "1", true
	want("this node leads", errNoDriver)
}

// TestEdgesReadNoPrivateMetadata keeps the admin secret, which is a metadata entry, from edges.
func TestEdgesReadNoPrivateMetadata(t *testing.T) {
	for key, public := range map[string]bool{admin.RecordKey: false, membership.RecordKey: false, routing.RecordKey: true, "listed": true} {
		for _, caller := range []string{"1", transport.EdgeID("1")} {
			other := &peer{id: "2", caller: caller}
			serveMetadata(other, func(_ context.Context, key string, version uint64) ([]byte, uint64, error) {
				return []byte(key), version + 1, nil
			}, []string{"listed"})
			value, version, err := AskMetadata(other)(t.Context(), "2", key, 4)
			if public || !transport.IsEdge(caller) {
				if err != nil || string(value) != key || version != 5 {
					t.Errorf("%s asks for %s: %q, %d, %v", caller, key, value, version, err)
				}
			} else if !errors.Is(err, errPrivateMetadata) {
				t.Errorf("an edge asks for %s: %q, %v", key, value, err)
			}
		}
	}
}
