package clients

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"ursula/integration/lib/linear"
	"ursula/integration/lib/wire"
)

// TestALateWriteIsNoDivergence has a write arrive when one of two nodes has been asked about the
// stream, and the other has not. Somebody must have sent it.
func TestALateWriteIsNoDivergence(t *testing.T) {
	for outcome, want := range map[linear.Outcome]int{linear.Unknown: 0, linear.OK: 1} {
		notes := &historyLog{begin: time.Now()}
		notes.add(linear.Op{Stream: "s", Kind: linear.Append, Outcome: outcome})
		c := &Workload{world: &world{nodes: twoNodes(t), notes: notes, all: []string{"s"}}}
		if err := c.readFinals(t.Context()); err != nil {
			t.Fatal(err)
		}
		h, violations := notes.copy()
		if got := disputed(h.Finals); len(h.Finals) != 2 || len(got) != want || len(violations) > 0 {
			t.Errorf("after an append that was %s, nodes differ on %v in %+v, and surprise by %q", outcome, got, h.Finals, violations)
		}
	}
}

// TestALateWriteIsNoLoss has a write arrive after the nodes were asked, and before their successor
// is. The successor may also lack what they had.
func TestALateWriteIsNoLoss(t *testing.T) {
	early, late := []linear.Token{{Client: 1, Seq: 1}}, []linear.Token{{Client: 1, Seq: 1}, {Client: 2, Seq: 1}}
	for _, c := range []struct {
		outcome          linear.Outcome
		nodes, successor []linear.Token
		faults           bool
	}{
		{linear.Unknown, early, late, false},
		{linear.Unknown, late, early, true},
		{linear.Refused, early, late, true},
	} {
		notes := &historyLog{begin: time.Now()}
		notes.add(linear.Op{Stream: "s", Kind: linear.Create, Outcome: linear.OK, Returned: 1})
		notes.add(appended(early[0], linear.OK, 2))
		notes.add(appended(late[1], c.outcome, 4))
		notes.addFinals([]linear.Final{final(notes, 1, c.nodes, 6), final(notes, 2, c.nodes, 8)})
		notes.addRestored([]linear.Final{final(notes, 3, c.successor, 10)})
		h, _ := notes.copy()
		if faults := linear.Check(&h, time.Minute).Faults; len(faults) > 0 != c.faults {
			t.Errorf("after an append that was %s, nodes have %v and their successor %v: %v", c.outcome, c.nodes, c.successor, faults)
		}
	}
}

func appended(token linear.Token, outcome linear.Outcome, at time.Duration) linear.Op {
	o := linear.Op{Stream: "s", Kind: linear.Append, Token: token, Size: linear.MinSize, Outcome: outcome, Invoked: at, Returned: at + 1}
	if outcome == linear.OK {
		o.Tail = linear.MinSize
	}
	return o
}

// final is what a node says in the end, which is noted as a read, too.
func final(notes *historyLog, node int, tokens []linear.Token, at time.Duration) linear.Final {
	var content []byte
	for _, token := range tokens {
		content = append(content, linear.Payload(token, linear.MinSize)...)
	}
	tail := int64(len(content))
	notes.add(linear.Op{Stream: "s", Kind: linear.Read, Outcome: linear.OK, Content: tokens, Tail: tail, Invoked: at, Returned: at + 1})
	return linear.Final{Node: node, Stream: "s", Present: true, Tail: tail, Content: string(content)}
}

// twoNodes have one stream, which grows between their first answers.
func twoNodes(t *testing.T) []*wire.Client {
	var content atomic.Value
	content.Store("early")
	grown := make(chan struct{})
	grow := sync.OnceFunc(func() {
		content.Store("early and late")
		close(grown)
	})
	node := func(before, after func(method string)) *wire.Client {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			before(r.Method)
			serveContent(w, content.Load().(string))
			after(r.Method)
		}))
		t.Cleanup(server.Close)
		return wire.New(server.URL)
	}
	nothing := func(string) {}
	return []*wire.Client{
		node(nothing, func(method string) {
			if method == http.MethodHead {
				grow()
			}
		}),
		node(func(string) { <-grown }, nothing),
	}
}

func serveContent(w http.ResponseWriter, body string) {
	w.Header().Set("Stream-Next-Offset", fmt.Sprintf("%d_0", len(body)))
	w.Header().Set("Stream-Up-To-Date", "true")
	w.Header().Set(digestStart, wire.Start)
	w.Header().Set(digest, wire.Digest([]byte(body)))
	_, _ = io.WriteString(w, body)
}
