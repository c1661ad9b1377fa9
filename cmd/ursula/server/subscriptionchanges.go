package server

import (
	"context"
	"encoding/json"

	"ursula/core/base/rpc"

	"ursula/core/feed/changes"
)

// openListener has other nodes tell the subscriptions of this one what changes in groups without a replica here.
func (c *member) openListener() *changes.Listener {
	l := changes.NewListener(changes.ListenerOptions{Nodes: c.elsewhere, Ask: c.askToListen, Patterns: c.patterns, Missed: c.missed})
	c.Go(l.Run)
	return l
}

// elsewhere names the other nodes, if this one lacks some group.
func (c *member) elsewhere() []string {
	if c.node.HasAll() {
		return nil
	}
	return c.Links.PeerIDs()
}

func (c *member) patterns() []string {
	if m := c.subscriptions.Load(); m != nil {
		return m.Patterns()
	}
	return nil
}

func (c *member) missed() {
	if m := c.subscriptions.Load(); m != nil {
		m.Missed()
	}
}

// askToListen implements changes.ListenerOptions' Ask.
func (c *member) askToListen(ctx context.Context, node string, r changes.Request) (known bool, err error) {
	if !c.Links.Callable(node) {
		return false, rpc.ErrUnreachable
	}
	request, err := json.Marshal(r)
	if err != nil {
		return false, err
	}
	answer, err := c.Links.Call(ctx, node, rpc.Listen, request)
	if err != nil {
		return false, err
	}
	return known, json.Unmarshal(answer, &known)
}

// answerListen answers rpc.Listen.
func (c *member) answerListen(_ context.Context, from string, request []byte) ([]byte, error) {
	var r changes.Request
	if err := json.Unmarshal(request, &r); err != nil {
		return nil, err
	}
	return json.Marshal(c.teller.Listen(from, r))
}

// tellChanges has the subscriptions of another node look at streams.
func (c *member) tellChanges(ctx context.Context, node string, n changes.News) error {
	news, err := json.Marshal(n)
	if err != nil {
		return err
	}
	_, err = c.Links.Call(ctx, node, rpc.Changes, news)
	return err
}

// answerChanges answers rpc.Changes.
func (c *member) answerChanges(_ context.Context, _ string, news []byte) ([]byte, error) {
	var n changes.News
	if err := json.Unmarshal(news, &n); err != nil {
		return nil, err
	}
	m := c.subscriptions.Load()
	if m == nil {
		return nil, rpc.ErrStarting
	}
	m.Changed(n.Paths)
	if n.Lost {
		m.Missed()
	}
	return nil, nil
}
