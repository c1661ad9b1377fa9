package server

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	edgeserver "ursula/edge/server"
	"ursula/infra/rpc/transport"

	"ursula/cmd/ursula/config"
	"ursula/control/membership"
	"ursula/core/httpapi/access/tokenfile"
	"ursula/edge/view"
)

const managerOnly = `
[[allow]]
subject = "manager"
may     = ["manage", "create", "append", "read"]
bucket  = "docs"
streams = ["**"]
`

// An edge hears of the settings of buckets, and needs them to know who may read.
func TestAPublicBucketAtAnEdge(t *testing.T) {
	t.Parallel()
	token, hash := tokenfile.New()
	node := plain(t)
	node.Access = config.Access{
		Auth: config.AuthTokens, Tokens: write(t, "tokens", fmt.Sprintf("[[token]]\nsubject = \"manager\"\nsha256 = %q\n", hash)),
		Policy: write(t, "policy", managerOnly),
	}
	s := edgeOfOne(t, node)
	expect := func(want int, method, path, body, credential string) {
		t.Helper()
		await(t, func() (bool, string) {
			r := s.request(t, method, strings.TrimSuffix(s.url, "/v1/stream/")+path, body)
			got, text := exchange(t, r, credential, false)
			return got == want, fmt.Sprintf("%s %s: %d, want %d: %s", method, path, got, want, text)
		})
	}
	expect(201, "PUT", "/docs", "", token)
	expect(201, "PUT", "/docs/a", "x", token)
	expect(401, "GET", "/docs/a", "", "")
	expect(200, "PATCH", "/docs", `{"public_read":true}`, token)
	expect(200, "GET", "/docs/a", "", "")
	expect(401, "POST", "/docs/a", "x", "")
	expect(401, "GET", "/docs/streams", "", "")
	expect(401, "GET", "/v1/stream/a", "", "")
	expect(200, "PATCH", "/docs", `{"public_read":null}`, token)
	expect(401, "GET", "/docs/a", "", "")
}

// once is a node that tells an edge of its cluster.
type once struct{}

func (once) Find(context.Context, string) (string, error) { return "a", nil }
func (once) Reach(map[string]string)                      {}
func (once) Hello(context.Context, string, uint64) (membership.Hello, error) {
	return membership.Hello{List: &membership.List{Version: 1}}, nil
}

// TestSettingsDoNotHoldForEver at an edge that no node answers: a bucket may be public no more.
func TestSettingsDoNotHoldForEver(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		follow := func(stale bool) *edge {
			e, err := edgeserver.New(edgeserver.Options{ID: transport.EdgeID("e"), ServeStale: stale})
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { _ = e.Close() })
			e.View = view.New(view.Options{Nodes: once{}, Addresses: []string{"a"}})
			if err := e.View.Find(t.Context()); err != nil || e.CutOff() {
				t.Error("at once", err)
			}
			return &edge{Edge: e}
		}
		s, stale := &Server{edge: follow(false)}, follow(true)
		s.opened.Store(true)
		time.Sleep(11 * time.Second)
		if !s.edge.CutOff() || s.isPublic("docs") {
			t.Error("the edge goes by old settings")
		}
		if stale.CutOff() {
			t.Error("the operator wants old answers")
		}
	})
}
