package control_test

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"
	"time"

	"ursula/core/httpapi"
	"ursula/core/httpapi/access/guard"
	"ursula/core/httpapi/access/policy"
	"ursula/core/httpapi/control"
	"ursula/core/subscription"
	"ursula/core/subscription/keys"
)

// newEdge returns a server with a policy that proxies to a node without one. Tokens are the names
// of subjects.
func newEdge(t *testing.T, node *site) (*site, http.Handler) {
	rules, err := policy.Parse([]byte(`
allow = [{subject = "*", may = ["read", "append"], streams = ["{subject}/**"], subscriptions = ["{subject}:*"]}]
limit = [{public = true, requests-per-second = 1}]`))
	if err != nil {
		t.Fatal(err)
	}
	bySubject := func(token string, _ time.Time) (*policy.Principal, error) {
		return &policy.Principal{Subject: token}, nil
	}
	g := guard.New(guard.Options{
		Authenticators: []guard.Authenticator{bySubject}, Rules: func() *policy.Rules { return rules },
		Now: func() time.Time { return time.Unix(1, 0) }, Log: slog.New(slog.DiscardHandler),
	})
	open := func(ctx context.Context, _ string) (net.Conn, error) {
		u, _ := url.Parse(node.url)
		return new(net.Dialer).DialContext(ctx, "tcp", u.Host)
	}
	hop := control.NewHop(func(string) (string, bool) { return "", false }, open, func(context.Context, http.Header) {})
	h := httpapi.New(httpapi.Options{Access: g, Control: control.Authorize(control.Options{Access: g}, hop.OrAny(func() string { return "node" }))})
	server := httptest.NewServer(h)
	t.Cleanup(server.Close)
	return &site{t: t, url: server.URL + control.Root}, h
}

func TestTheServerThatHasTheClientAuthorizesEveryName(t *testing.T) {
	edge, _ := newEdge(t, newSite(t, control.Options{}))
	edge.want(403, "PUT", "/subscriptions/ann:s", `{"type":"pull-wake","pattern":"**","wake_stream":"ann/w"}`, "ann")
	edge.want(404, "PUT", "/subscriptions/ann:s", `{"type":"pull-wake","pattern":"ann/a/*","wake_stream":"bob/w"}`, "ann")
	edge.want(404, "PUT", "/subscriptions/ann:s", `{"type":"pull-wake","streams":["bob/a"],"wake_stream":"ann/w"}`, "ann")
	for _, who := range []string{"ann", "bob"} {
		edge.want(201, "PUT", "/subscriptions/"+who+":s", fmt.Sprintf(`{"type":"pull-wake","pattern":"%s/a/*","wake_stream":"%[1]s/w"}`, who), who)
	}
	edge.want(404, "POST", "/subscriptions/ann:s/streams", `{"streams":["bob/a"]}`, "ann")
	edge.want(204, "POST", "/subscriptions/ann:s/streams", `{"streams":["ann/b"]}`, "ann")
	if list := fmt.Sprint(edge.want(200, "GET", "/subscriptions?scope=*", "", "ann")); strings.Contains(list, "bob") || !strings.Contains(list, "ann:s") {
		t.Errorf("ann lists %s", list)
	}
}

func TestALargeReportIsNotReadWithoutAValidToken(t *testing.T) {
	node := newSite(t, control.Options{})
	for _, action := range []string{"ack", "callback", "release"} {
		for _, token := range []string{"", "Bearer forged"} {
			_, h := newEdge(t, node)
			for _, c := range []struct {
				length int64
				coding []string
				want   int
			}{{2, []string{"gzip"}, 401}, {-1, nil, 429}, {1 << 20, nil, 429}} {
				body := strings.NewReader("{}")
				w, r := httptest.NewRecorder(), httptest.NewRequestWithContext(t.Context(), "POST", control.Root+"/subscriptions/s/"+action, body)
				r.ContentLength, r.Header = c.length, http.Header{"Authorization": {token}, "Content-Encoding": c.coding}
				h.ServeHTTP(w, r)
				if w.Code != c.want || body.Len() == 0 {
					t.Errorf("%s with %q, %v: status %d, %d bytes unread", action, token, c, w.Code, body.Len())
				}
			}
		}
	}
}

func TestValidReportsDoNotUseThePublicBudget(t *testing.T) {
	node := newSite(t, control.Options{})
	edge, _ := newEdge(t, node)
	edge.want(200, "GET", "/jwks.json", "")
	edge.want(429, "GET", "/jwks.json", "")
	node.streams.Create("wakes")
	node.want(201, "PUT", "/subscriptions/p", `{"type":"pull-wake","pattern":"events/*","wake_stream":"wakes"}`)
	node.streams.Write("events/a", "123")
	claim := node.want(200, "POST", "/subscriptions/p/claim", `{"worker":"w"}`)
	small := fmt.Sprintf(`{"wake_id":%q,"generation":%v}`, claim["wake_id"], claim["generation"])
	large, token := small+strings.Repeat(" ", 100<<10), claim["token"].(string)
	edge.want(200, "POST", "/subscriptions/p/ack", small, token)
	edge.want(200, "POST", "/subscriptions/p/ack", large, token)
	edge.want(204, "POST", "/subscriptions/p/release", large, token)
	edge.wantError(409, "FENCED", "POST", "/subscriptions/p/ack", large, token)
}

// expiredTokens refuses every ack as too late.
type expiredTokens struct{ control.Subscriptions }

func (expiredTokens) Ack(context.Context, string, subscription.Report) (subscription.Progress, error) {
	return subscription.Progress{}, keys.ErrTokenExpired
}

// A worker claims again after a 401, but repeats its report after a 429.
func TestAWorkerLearnsOfItsExpiredTokenWithoutThePublicBudget(t *testing.T) {
	node := httptest.NewServer(control.New(expiredTokens{}, control.Options{}))
	defer node.Close()
	edge, _ := newEdge(t, &site{url: node.URL})
	edge.want(401, "POST", "/subscriptions/p/ack", "{}")
	edge.want(429, "POST", "/subscriptions/p/ack", "{}")
	for _, padding := range []int{0, 100 << 10} {
		edge.wantError(401, "TOKEN_EXPIRED", "POST", "/subscriptions/p/ack", "{}"+strings.Repeat(" ", padding), "old")
	}
}
