package clients

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"ursula/integration/lib/wire"
)

// awarenessClient posts awareness messages at any servers while it follows their channel at
// another, from the offset that its last connection reached. Message n is a line with label n, and
// is sent once. Faults may lose messages, but no connection repeats or invents one, and the
// document never changes.
type awarenessClient struct {
	script
	offset string

	mu   sync.Mutex
	sent int
	got  map[int]bool // messages received on the current connection
}

const (
	awarenessDocument = "awareness/document"
	awarenessText     = "no cursor belongs here"
	awarenessChannel  = "default"

	// awarenessWait is how long the client waits for its messages in a healthy cluster.
	awarenessWait = 10 * time.Second
)

func newAwarenessClient(p baseClient) *awarenessClient {
	m := &awarenessClient{baseClient: p}
	m.plan, m.finish = m.choose, m.verify
	m.then(http.MethodPut, awarenessDocument, []byte(awarenessText), m.expect("", http.StatusCreated, http.StatusOK))
	return m
}

func (m *awarenessClient) choose(ctx context.Context) {
	m.exchangeMessages(ctx)
	if !m.chance(4) {
		return
	}
	other := wire.Channel(awarenessDocument, "other")
	either := func(statuses ...int) check { // servers propagate channels on a best-effort basis
		return func(reply wire.Reply) error {
			if reply.Status != statuses[0] && reply.Status != statuses[1] {
				return fmt.Errorf("%w: want a status of %v", errAnswer, statuses)
			}
			return nil
		}
	}
	m.then(http.MethodPut, other, nil, either(http.StatusCreated, http.StatusOK))
	m.then(http.MethodDelete, other, nil, either(http.StatusNoContent, http.StatusNotFound))
	m.then(http.MethodPost, wire.Channel("awareness/missing", awarenessChannel), []byte("x"), m.expect("", http.StatusNotFound))
	m.verify()
}

func (m *awarenessClient) verify() {
	read := func(ctx context.Context, node *wire.Client) (wire.Reply, error) {
		return node.ReadAll(ctx, awarenessDocument)
	}
	m.queue = append(m.queue, task{"GET " + awarenessDocument, read, func(reply wire.Reply) error {
		if !reply.OK() || string(reply.Body) != awarenessText {
			return fmt.Errorf("%w: awareness has changed its document", errAnswer)
		}
		return nil
	}})
}

// exchangeMessages opens one connection, posts a few messages, and waits for those that were
// acknowledged.
func (m *awarenessClient) exchangeMessages(ctx context.Context) {
	live, hangUp := context.WithCancel(ctx)
	var reader sync.WaitGroup
	defer reader.Wait()
	defer hangUp()
	settled, node := m.world.notes.settled(), m.anyNode()
	tail := m.connect(live, hangUp, node)
	if tail == nil {
		return
	}
	m.got = map[int]bool{}
	reader.Go(func() {
		defer hangUp()
		defer tail.Close()
		for batch, err := tail.Next(); err == nil; batch, err = tail.Next() {
			m.take(batch)
		}
	})
	var posted []int
	for range 1 + m.random.IntN(4) {
		if n, acknowledged := m.post(ctx); acknowledged {
			posted = append(posted, n)
		}
	}
	limit := timeout
	if settled {
		limit = awarenessWait
	}
	for began, wait := time.Now(), think; live.Err() == nil && len(posted) > 0; wait = min(2*wait, time.Second) {
		switch {
		case m.has(posted):
			m.world.notes.count(kindAwareness)
			return
		case time.Since(began) > limit:
			if settled && m.world.notes.settled() {
				m.world.notes.violation("the awareness reader at node %d lacks some of the messages %v, without a fault", node, posted)
			}
			return
		}
		m.pause(live, wait)
	}
}

// connect returns nil if the server does not answer in time, or cannot serve now.
func (m *awarenessClient) connect(live context.Context, hangUp func(), node int) *wire.Tail {
	defer time.AfterFunc(max(timeout, m.world.slowest), hangUp).Stop()
	tail, err := m.world.nodes[node-1].FollowChannel(live, awarenessDocument, awarenessChannel, cmp.Or(m.offset, "now"))
	if refused, ok := errors.AsType[*wire.StatusError](err); ok && definite(wire.Reply{Status: refused.Status, Header: refused.Header}, nil) {
		m.world.notes.violation("awareness from the offset %q at node %d: %v", m.offset, node, err)
	}
	return tail
}

func (m *awarenessClient) post(ctx context.Context) (n int, acknowledged bool) {
	m.mu.Lock()
	n = m.sent
	m.sent++
	m.mu.Unlock()
	node := m.anyNode()
	reply, err := m.call(ctx, node, "awareness of "+awarenessDocument, func(ctx context.Context, node *wire.Client) (wire.Reply, error) {
		return node.Announce(ctx, awarenessDocument, awarenessChannel, line(awarenessDocument, n))
	})
	if definite(reply, err) && reply.Status != http.StatusNoContent {
		m.world.notes.violation("an awareness message at node %d: %v", node, reply)
	}
	return n, err == nil && reply.OK()
}

func (m *awarenessClient) take(batch wire.Batch) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for line := range strings.Lines(string(batch.Data)) {
		n, ok := numberOf(awarenessDocument, line)
		if !ok || n >= m.sent || m.got[n] {
			m.world.notes.violation("the awareness message %q is torn, repeated or was never sent", line)
		}
		m.got[n] = true
	}
	m.offset = batch.Next
}

func (m *awarenessClient) has(messages []int) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return !slices.ContainsFunc(messages, func(n int) bool { return !m.got[n] })
}
