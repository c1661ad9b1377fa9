package server

import (
	"context"
	"fmt"
	"time"

	"ursula/control/cluster"

	"ursula/core/subscription"
	"ursula/core/subscription/webhook"
)

// reloadPause is how long after a failure subscriptions are looked at again.
const reloadPause = time.Second

func (s *Server) openSubscriptions() error {
	s.webhooks = webhook.NewClient(webhook.Policy{AllowLoopback: s.config.AllowLoopbackWebhooks}, nil, s.env.Dial)
	options := subscription.Options{
		Sender: s.webhooks, Feed: s.feed, Log: s.log,
		Limits: subscription.Limits{Deliveries: webhooksWithin(s.env.OpenFiles)},
	}
	if s.cluster != nil {
		options.HandOver = cluster.HandOver(s.cluster.Links, s.node.ReplicaSet().LeaderOfHome)
	}
	manager, err := subscription.Open(s.node.Metadata(), s.node.Streams(), options)
	if err != nil {
		return fmt.Errorf("open subscriptions: %w", err)
	}
	s.subscriptions.Store(manager)
	if s.cluster != nil {
		cluster.ServeHandOver(s.cluster.Links, manager)
	}
	s.led()
	following, stop := context.WithCancel(context.Background())
	s.stop = stop
	s.reloading.Go(func() { s.followLeadership(following, manager) })
	return nil
}

// led has subscriptions looked at anew.
func (s *Server) led() {
	select {
	case s.reload <- struct{}{}:
	default:
	}
}

// followLeadership drives the subscriptions of the groups that this node leads.
func (s *Server) followLeadership(ctx context.Context, m *subscription.Manager) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-s.reload:
			if err := m.Reload(ctx); err != nil && ctx.Err() == nil {
				s.log.Warn("cannot load subscriptions yet", "error", err)
				time.AfterFunc(reloadPause, s.led)
			}
		}
	}
}
