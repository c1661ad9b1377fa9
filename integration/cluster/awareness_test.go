package cluster

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"ursula/integration/lib/harness"
	"ursula/integration/lib/wire"
)

const (
	sharedDocument = "shared"
	sharedText     = "the text of the document"
	cursorChannel  = "default"
)

// viewer follows the cursors of sharedDocument at one server.
type viewer struct {
	at     *Node
	tail   *wire.Tail
	offset string
}

// view returns once the server listens to the channel.
func view(ctx context.Context, at *Node, offset string) (*viewer, error) {
	tail, err := wire.New(at.URL()).FollowChannel(ctx, sharedDocument, cursorChannel, offset)
	if err != nil {
		return nil, err
	}
	return &viewer{at, tail, offset}, nil
}

// await returns what arrives up to and including a message.
func (v *viewer) await(message string) (got string, err error) {
	for !strings.Contains(got, message) {
		batch, err := v.tail.Next()
		if err != nil {
			return got, fmt.Errorf("%v has sent %q, and not %q: %w", v.at, got, message, err)
		}
		got, v.offset = got+string(batch.Data), batch.Next
	}
	return got, nil
}

// exchangeCursors waits until a message posted at each server reaches a reader at each server. The
// readers start at offset. It returns an offset of the first server.
func exchangeCursors(t *testing.T, offset string, servers ...*Node) (next string) {
	t.Helper()
	// Messages may be lost until the servers have connected.
	harness.Await(t, func(ctx context.Context) error {
		ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
		defer cancel()
		var viewers []*viewer
		for _, server := range servers {
			v, err := view(ctx, server, offset)
			if err != nil {
				return err
			}
			defer v.tail.Close()
			viewers = append(viewers, v)
		}
		for _, server := range servers {
			message := fmt.Sprintf("<%d at %d>", server.ID, time.Now().UnixNano())
			if reply, err := wire.New(server.URL()).Announce(ctx, sharedDocument, cursorChannel, []byte(message)); err != nil || reply.Status != http.StatusNoContent {
				return fmt.Errorf("post at %v: %v, %v", server, reply, err)
			}
			for _, v := range viewers {
				got, err := v.await(message)
				if err != nil {
					return err
				}
				if strings.Count(got, message) != 1 {
					t.Fatalf("%v repeats a message: %q", v.at, got)
				}
			}
		}
		next = viewers[0].offset
		return nil
	})
	return next
}

func expectAt(t *testing.T, server *Node, method, target, body string, statuses ...int) wire.Reply {
	t.Helper()
	reply, err := wire.NewPatient(server.URL()).Do(t.Context(), method, target, []byte(body))
	for _, status := range statuses {
		if err == nil && reply.Status == status {
			return reply
		}
	}
	t.Fatalf("%s %s at %v: %v, %v; want %v", method, target, server, reply, err, statuses)
	return reply
}

func requireSharedText(t *testing.T, servers ...*Node) {
	t.Helper()
	for _, server := range servers {
		if reply := expectAt(t, server, http.MethodGet, sharedDocument+"?offset=-1", "", http.StatusOK); string(reply.Body) != sharedText {
			t.Fatalf("the document at %v has changed: %v", server, reply)
		}
	}
}

// TestAwarenessSurvivesANode passes cursors between three nodes and an edge, and kills each node in
// turn, so also the edge's.
func TestAwarenessSurvivesANode(t *testing.T) {
	harness.Parallel(t)
	c := Start(t, Config{Edges: 1, Args: []string{"--groups", "2"}})
	edge := c.Edges()[0]
	expectAt(t, c.Node(1), http.MethodPut, sharedDocument, sharedText, http.StatusCreated, http.StatusOK)
	offset := exchangeCursors(t, "now", c.All()...)
	for id := 1; id <= 3; id++ {
		c.Node(id).Kill()
		// The offset is the dead node's.
		offset = exchangeCursors(t, offset, c.Node(id%3+1), c.Node((id+1)%3+1), edge)
		c.Node(id).Restart()
	}
	exchangeCursors(t, offset, c.All()...)

	channel := wire.Channel(sharedDocument, cursorChannel)
	for _, server := range c.All() {
		expectAt(t, server, http.MethodDelete, channel, "", http.StatusNoContent)
		expectAt(t, server, http.MethodPost, wire.Channel("missing", cursorChannel), "x", http.StatusNotFound)
	}
	requireSharedText(t, c.All()...)

	v, err := view(t.Context(), edge, "now")
	if err != nil {
		t.Fatal(err)
	}
	defer v.tail.Close()
	expectAt(t, c.Node(1), http.MethodDelete, sharedDocument, "", http.StatusNoContent, http.StatusNotFound)
	for _, server := range c.All() {
		expectAt(t, server, http.MethodGet, channel+"&offset="+offset, "", http.StatusNotFound)
	}
	if got, err := v.await("<"); err == nil {
		t.Errorf("a reader of the deleted document got %q", got)
	}
}
