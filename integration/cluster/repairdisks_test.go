package cluster

import (
	"bytes"
	"crypto/rand"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"ursula/integration/harness"
	"ursula/integration/wire"
)

// The stream is trimmed, so no digest proves its bytes.
func TestRepairTakesTheDiskOfAMemberThatIsDown(t *testing.T) {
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

// writeAndTrim leaves a stream with a snapshot, whose first bytes no object has any more.
func (p *patient) writeAndTrim(name string) (from string, kept []byte) {
	kept = make([]byte, 128<<10)
	_, _ = rand.Read(kept)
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
	ok(client.Do(ctx, http.MethodPut, wire.Root+"__ds/snapshot/"+name+"?offset="+from, []byte("a snapshot")))
	ok(client.Do(ctx, http.MethodPut, wire.Root+"__ds/retention/"+name+"?offset="+from, nil))
	p.ctl("scrub")
	return from, kept
}
