package cluster

import (
	"bytes"
	"context"
	"fmt"
	"math/rand/v2"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"ursula/integration/lib/harness"
	"ursula/integration/lib/testtier"
	"ursula/integration/lib/wire"
)

// The stream is trimmed, so no digest proves its bytes.
func TestRepairTakesTheDiskOfAMemberThatIsDown(t *testing.T) {
	testtier.LongOnly(t)
	t.Parallel()
	for _, fault := range []string{"removed", "damaged"} {
		t.Run(fault, func(t *testing.T) {
			harness.Parallel(t)
			p := &patient{t: t, Cluster: Start(t, Config{Args: scrubFlags()})}
			from, kept := p.writeAndTrim("victim")
			p.ctl("cold", "repair") // every member has every object afterwards
			for _, node := range p.Nodes() {
				node.Kill()
			}
			majority := p.Nodes()[:2]
			for _, node := range majority {
				for _, name := range objects(t, node) {
					if file := filepath.Join(node.Dir(), name); fault == "damaged" {
						damageAt(t, file, 1)
					} else if err := os.Remove(file); err != nil {
						t.Fatal(err)
					}
				}
				node.Relaunch()
			}
			for _, node := range majority {
				node.AwaitReady()
			}

			out, err := p.try("cold", "repair")
			if err == nil || strings.Contains(out, "lost:") {
				t.Errorf("without the third disk, want a failure that calls nothing lost; got %v", err)
			}
			p.requireSaid(out, `^unreachable: stream "v1/victim"`, "^not searched: node 3")
			p.requireSaid(p.ctl("cold", "repair", "--from", "dir:"+p.Node(3).Dir()), "nothing is lacking")
			for _, node := range majority {
				if got := expectAt(t, node, http.MethodGet, wire.Root+"victim?offset="+from, "", http.StatusOK); !bytes.Equal(got.Body, kept) {
					t.Errorf("%v returns %d bytes that differ from the %d written", node, len(got.Body), len(kept))
				}
			}
		})
	}
}

// Compaction has renamed the objects, and no digest helps, because the newest bytes are lost.
func TestRepairTakesAnOlderCopyOfTheDataDirectory(t *testing.T) {
	testtier.LongOnly(t)
	harness.Parallel(t)
	p := &patient{t: t, Cluster: Start(t, Config{Alone: true, Args: scrubFlags()})}
	node, older := p.Node(1), filepath.Join(t.TempDir(), "older")
	from, kept := p.writeAndTrim("victim")
	add := func(text string) string {
		reply, err := wire.NewPatient(node.URL()).Append(t.Context(), "victim", []byte(text))
		if err != nil || !reply.OK() {
			t.Fatalf("append: %v, %v", reply, err)
		}
		return reply.Next()
	}
	copied := add("unflushed")
	node.Kill()
	if err := os.CopyFS(older, os.DirFS(node.Dir())); err != nil {
		t.Fatal(err)
	}
	node.Restart()
	add(strings.Repeat("later", 20_000))
	p.awaitFlush()
	expectAt(t, node, http.MethodPut, wire.Root+"__ds/snapshot/victim?offset="+copied, "newer", http.StatusNoContent)
	p.ctl("scrub")
	node.Kill()
	for _, name := range objects(t, node) {
		if err := os.Remove(filepath.Join(node.Dir(), name)); err != nil {
			t.Fatal(err)
		}
	}
	node.Restart()

	out, _ := p.try("cold", "repair", "--from", "dir:"+older)
	p.requireSaid(out, `^repaired: stream "v1/victim": .* to `+copied, `^lost: stream "v1/victim": 100000 bytes from offset `+copied)
	want := append(kept, "unflushed"...)
	target := fmt.Sprintf("%svictim?offset=%s&max_bytes=%d", wire.Root, from, len(want))
	if got := expectAt(t, node, http.MethodGet, target, "", http.StatusOK); !bytes.Equal(got.Body, want) {
		t.Errorf("the read returns %d bytes that differ from the %d written", len(got.Body), len(want))
	}
}

// writeAndTrim leaves a stream with a snapshot, whose first bytes no object has any more.
func (p *patient) writeAndTrim(name string) (from string, kept []byte) {
	kept = make([]byte, 128<<10)
	var seed [32]byte
	copy(seed[:], name)
	_, _ = rand.NewChaCha8(seed).Read(kept)
	client := wire.NewPatient(p.Node(1).URL())
	ok := func(reply wire.Reply, err error) wire.Reply {
		p.t.Helper()
		if err != nil || !reply.OK() {
			p.t.Fatalf("writing the stream: %v, %v", reply, err)
		}
		return reply
	}
	ctx := p.t.Context()
	from = ok(client.Create(ctx, name, make([]byte, 1000))).Next()
	ok(client.Append(ctx, name, kept))
	p.awaitFlush()
	ok(client.Do(ctx, http.MethodPut, wire.Root+"__ds/snapshot/"+name+"?offset="+from, []byte("a snapshot")))
	ok(client.Do(ctx, http.MethodPut, wire.Root+"__ds/retention/"+name+"?offset="+from, nil))
	p.ctl("scrub")
	return from, kept
}

// awaitFlush waits until the large appends are in cold objects. A snapshot's few bytes may remain.
func (p *patient) awaitFlush() {
	harness.Await(p.t, func(context.Context) error {
		for _, node := range p.Nodes() {
			if n := node.Metric("ursula_unflushed_bytes"); n > 100 {
				return fmt.Errorf("%v has %v unflushed bytes", node, n)
			}
		}
		return nil
	})
}
