package node

import (
	"bytes"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"ursula/core/base/buggify"
	"ursula/core/store"
	"ursula/core/stream"
)

// slowSteps is a buggify.Injector that widens the windows between the steps of a node's requests.
type slowSteps time.Duration

func (s slowSteps) Delay(point string) time.Duration {
	if strings.HasPrefix(point, "node: between") {
		return time.Duration(s)
	}
	return 0
}

func (slowSteps) Fail(string) bool { return false }

// Requests for a position begin at all times around a trim at that position, on nodes with and
// without a replica. They read bytes before it, and must succeed although those go.
func TestATrimFailsNoRequestForWhatItRetains(t *testing.T) {
	buggify.Install(slowSteps(10 * time.Millisecond))
	defer buggify.Install(slowSteps(0))
	for _, contentType := range []string{jsonType, octets} {
		t.Run(contentType, func(t *testing.T) {
			onTrio(t, scattered, func(t *testing.T, c *trio) {
				const message, trimmed = "1234,\n", 10
				const at = uint64(trimmed * len(message))
				ctx, n, name := t.Context(), c.peers[0].Node, stream.Name("v1/s")
				mustCreate(t, n, creation(name, contentType))
				for range 2 {
					mustAppend(t, n, addition(name, contentType, bytes.Repeat([]byte(message), trimmed)))
				}
				info, err := n.Head(ctx, name)
				if err != nil {
					t.Fatal(err)
				}
				publish := func(n *Node) error {
					snapshot := &stream.Published{At: at, ContentType: octets, Size: 1}
					_, err := n.Change(ctx, &stream.Command{Op: stream.OpPublish, Name: name, ID: info.ID, Data: []byte("s"), Snapshot: snapshot})
					return err
				}
				if err := publish(n); err != nil {
					t.Fatal(err)
				}
				requests := map[string]func(*Node) error{
					"publish": publish,
					"trim": func(n *Node) error {
						_, err := n.Change(ctx, &stream.Command{Op: stream.OpTrim, Name: name, ID: info.ID, Position: at})
						return err
					},
					"read": func(n *Node) error {
						page, err := n.Read(ctx, name, store.ReadRequest{From: info.At(at), Max: 10})
						page.Release()
						return err
					},
				}
				if info.Counted {
					requests["seek"] = func(n *Node) error {
						position, err := n.Seek(ctx, &info, stream.Seek{Number: trimmed})
						if err == nil && position != at {
							err = fmt.Errorf("position %d, want %d", position, at)
						}
						return err
					}
				}
				var all sync.WaitGroup
				for range 40 {
					for _, p := range c.peers {
						for kind, request := range requests {
							all.Go(func() {
								if err := request(p.Node); err != nil {
									t.Errorf("%s on %s: %v", kind, p.id, err)
								}
							})
						}
					}
					time.Sleep(3 * time.Millisecond)
				}
				all.Wait()
			})
		})
	}
}
