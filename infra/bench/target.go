package bench

import (
	"context"
	"crypto/tls"
	"fmt"
	"math/rand/v2"
	"net"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync"
)

// Target is what is loaded: one server, or the nodes of a cluster that act as one.
type Target struct {
	Name  string // name in reports
	URL   string // roots under which streams are created, separated by commas
	PIDs  []int  // processes whose CPU and memory are read; empty: unknown
	nodes []host
	path  string // the root's path on every node, without a trailing slash

	leaders *sync.Map // index of a node by stream path; nil without ToLeaders
}

// only is the target with one of its nodes.
func (t Target) only(node int) Target {
	t.nodes, t.leaders = t.nodes[node:node+1], nil
	return t
}

// WithToken is the target with a bearer token in each request; "" for none.
func (t Target) WithToken(token string) Target {
	t.nodes = slices.Clone(t.nodes)
	for i := range t.nodes {
		t.nodes[i].token = token
	}
	return t
}

// AsBrowser is the target with SSE requests that accept compression as a browser's do.
func (t Target) AsBrowser() Target {
	t.nodes = slices.Clone(t.nodes)
	for i := range t.nodes {
		t.nodes[i].browser = true
	}
	return t
}

// ParseTarget reads one root for each node, such as http://127.0.0.1:4437/v1/stream. With
// https the generator's own CPU grows, too. nats://host:port names a server of NATS JetStream,
// and ?streams=N after the first one sets the number of streams there.
func ParseTarget(name string, roots []string, pids ...int) (Target, error) {
	if len(roots) == 0 {
		return Target{}, fmt.Errorf("target %s has no URL", name)
	}
	t := Target{Name: name, URL: strings.Join(roots, ","), PIDs: pids}
	for i, root := range roots {
		to, path, err := parseRoot(root)
		if err != nil {
			return Target{}, fmt.Errorf("target %s: %w", name, err)
		}
		if i > 0 && (path != t.path || to.nats != t.nodes[0].nats) {
			return Target{}, fmt.Errorf("target %s: %q and %q are roots of different streams", name, roots[0], root)
		}
		t.nodes, t.path = append(t.nodes, to), path
	}
	return t, nil
}

// ParseTargetSpec reads the value of the flag --target: name=url[,url...][,pid=PID...].
func ParseTargetSpec(spec string) (Target, error) {
	name, rest, found := strings.Cut(spec, "=")
	if !found || name == "" {
		return Target{}, fmt.Errorf("--target is name=url[,url...][,pid=PID...], not %q", spec)
	}
	var urls []string
	var pids []int
	for part := range strings.SplitSeq(rest, ",") {
		text, isPID := strings.CutPrefix(part, "pid=")
		if !isPID {
			urls = append(urls, part)
			continue
		}
		pid, err := strconv.Atoi(text)
		if err != nil {
			return Target{}, fmt.Errorf("--target %s: pid: %w", name, err)
		}
		pids = append(pids, pid)
	}
	return ParseTarget(name, urls, pids...)
}

func parseRoot(root string) (to host, path string, err error) {
	u, err := url.Parse(root)
	if err != nil {
		return host{}, "", err
	}
	if u.User != nil {
		return host{}, "", fmt.Errorf("%q has a user name, which is not sent: use a token", u.Redacted())
	}
	if server, streams, found := strings.Cut(root, "?streams="); u.Port() != "" && server == "nats://"+u.Host {
		n, err := strconv.Atoi(streams)
		if found && (err != nil || n < 1) {
			return host{}, "", fmt.Errorf("%q: streams must be a positive number", root)
		}
		return host{address: u.Host, nats: true, jetStreams: n}, "", nil
	}
	secure := u.Scheme == "https"
	if u.Scheme != "http" && !secure || u.Host == "" || u.RawQuery != "" || u.Fragment != "" {
		return host{}, "", fmt.Errorf("%q is not a URL such as http://host:port/v1/stream", root)
	}
	to, port := host{address: u.Host}, "80"
	if secure {
		to.tls, port = &tls.Config{}, "443"
	}
	if u.Port() == "" {
		to.address = net.JoinHostPort(u.Hostname(), port)
	}
	return to, strings.TrimSuffix(u.EscapedPath(), "/"), nil
}

// streamPath returns the path of a stream of a run. No two runs share a stream.
func (t Target) streamPath(run string, i int) string {
	return fmt.Sprintf("%s/bench-%s-%d", t.path, run, i)
}

// dial connects client i to a node, round-robin.
func (t Target) dial(ctx context.Context, i int) (*conn, error) {
	return dial(ctx, t.nodes[i%len(t.nodes)])
}

// link is a connection to every node of a target, for one goroutine. The nodes of a
// cluster act as one server, so each request may go to any of them.
//
// Clients do not share connections: a pool would add a lock to each request, and occasional dials
// during a measurement.
type link []*conn

// link connects to all nodes.
func (t Target) link(ctx context.Context) (link, error) {
	l := make(link, 0, len(t.nodes))
	for _, to := range t.nodes {
		c, err := dial(ctx, to)
		if err != nil {
			l.close()
			return nil, err
		}
		l = append(l, c)
	}
	return l, nil
}

func (l link) randomNode() int {
	if len(l) == 1 {
		return 0
	}
	return rand.IntN(len(l))
}

// any returns the connection to a node drawn at random.
func (l link) any() *conn { return l[l.randomNode()] }

func (l link) close() {
	for _, c := range l {
		c.close()
	}
}
