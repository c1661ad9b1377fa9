package control

import (
	"context"
	"net"
	"net/http"
	"net/http/httputil"
	"net/url"
	"strings"
	"time"

	"ursula/core/httpapi"
	"ursula/core/httpapi/problem"
	"ursula/core/stream"
	"ursula/core/subscription"
)

// Hop forwards requests about a subscription to the leader of the Raft group that stores it. That
// node holds the subscription's timers and pending deliveries. Such requests are few and small, so
// they are proxied as plain HTTP over a node-to-node connection. The receiving node serves them
// itself, and never forwards them again, so they cannot loop between nodes.
type Hop struct {
	leader func(home string) (node string, here bool)
	proxy  *httputil.ReverseProxy
}

type leaderKey struct{}

// hopIdle is the idle timeout of connections to other nodes. It is short because each retains a
// buffer the size of its largest response.
const hopIdle = 5 * time.Second

// hopTimeout is how long the other node may take to respond, which is enough for it to wait out
// several elections.
const hopTimeout = 50 * time.Second

// NewHop returns a Hop that uses three functions:
//   - leader takes the result of subscription.Home, the string whose hash selects a subscription's
//     group. It returns the node that leads this group, and whether that is this node;
//   - open connects to another node;
//   - inject writes a request's trace context into headers.
func NewHop(leader func(home string) (node string, here bool),
	open func(ctx context.Context, node string) (net.Conn, error), inject func(context.Context, http.Header),
) *Hop {
	dial := func(ctx context.Context, _, address string) (net.Conn, error) {
		node, _, err := net.SplitHostPort(address)
		if err != nil {
			return nil, err
		}
		return open(ctx, node)
	}
	return &Hop{leader: leader, proxy: &httputil.ReverseProxy{
		Transport: &http.Transport{DialContext: dial, MaxIdleConnsPerHost: 16, ResponseHeaderTimeout: hopTimeout, IdleConnTimeout: hopIdle},
		Rewrite: func(r *httputil.ProxyRequest) {
			node, _ := r.In.Context().Value(leaderKey{}).(string)
			r.SetURL(&url.URL{Scheme: "http", Host: node})
			// The receiving node builds callback URLs from Host (see Options.Proxied).
			r.Out.Host = LocalAddress(r.In)
			inject(r.In.Context(), r.Out.Header)
			// These headers make net/http retry a write after a broken connection, but nodes do not
			// deduplicate by them.
			r.Out.Header.Del("Idempotency-Key")
			r.Out.Header.Del("X-Idempotency-Key")
		},
		ErrorHandler: func(w http.ResponseWriter, _ *http.Request, _ error) {
			unavailable(w, "the node that drives the subscription cannot be reached now")
		},
	}}
}

// Or returns a handler that forwards a request about a subscription to the node that leads the
// subscription's group. It passes the request to the local handler (here) instead in any of these
// cases:
//   - the request is not about a single subscription;
//   - this node is the leader;
//   - no leader is known. If the local handler has to write to the group, it then waits for a
//     leader.
func (h *Hop) Or(here http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, bucket, path, _ := httpapi.CutRoot(r.URL.Path)
		rest, about := strings.CutPrefix(path, segment+"/subscriptions/")
		if id, _, _ := strings.Cut(rest, "/"); about && id != "" {
			if node, local := h.leader(subscription.Home(stream.SubscriptionID(bucket, id))); !local && node != "" {
				h.pass(w, r, node)
				return
			}
		}
		here.ServeHTTP(w, r)
	})
}

// OrAny returns the handler for subscription requests on an edge (a server without replicas), which
// must forward all of them. Like Hop.Or, it forwards a request to the leader of the subscription's
// group. If no leader is known, or the request is not about a single subscription, it forwards the
// request to the node that reachable returns. If that is "", the status is 503.
func (h *Hop) OrAny(reachable func() string) http.Handler {
	return h.Or(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if node := reachable(); node != "" {
			h.pass(w, r, node)
			return
		}
		unavailable(w, "no node of the cluster can be reached")
	}))
}

func (h *Hop) pass(w http.ResponseWriter, r *http.Request, node string) {
	h.proxy.ServeHTTP(w, r.WithContext(context.WithValue(r.Context(), leaderKey{}, node)))
}

func unavailable(w http.ResponseWriter, detail string) {
	w.Header().Set("Retry-After", "1")
	problem.Write(w, problem.Problem{Status: http.StatusServiceUnavailable, Code: "unavailable", Detail: detail})
}
