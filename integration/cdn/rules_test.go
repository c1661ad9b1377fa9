package cdn

import (
	"bytes"
	"fmt"
	"net/http"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"ursula/integration/front"
	"ursula/integration/lib/harness"
	"ursula/integration/lib/testtier"
	"ursula/integration/lib/wire"
)

const (
	secret     = `"secret"`
	hiddenRoot = "/v1/buckets/internal/stream/"
	openRoot   = "/v1/buckets/public/stream/"
)

// builtInRoots are the roots of the bucket v1.
func builtInRoots() []string { return []string{wire.Root, "/v1/streams/", "/v1/buckets/v1/stream/"} }

// TestRules puts the manual's deny-list and allow-list in front of a server that asks for no
// credential. Both must hide "internal" and leave "public" usable.
func TestRules(t *testing.T) {
	testtier.In(t, testtier.Proxies)
	t.Parallel()
	for list, rules := range map[string]front.Rules{"deny": front.DenyList(), "allow": front.AllowList()} {
		for _, example := range []example{{"nginx", rules.Nginx}, {"haproxy", rules.HAProxy}} {
			t.Run(list+"/"+example.name, func(t *testing.T) {
				harness.Parallel(t)
				process := harness.Start(t, harness.Config{Args: []string{"--console", "public"}})
				server := process.URL()
				g := gate{newVisitor(t, false), example.start(t, harness.Address(t, "127.0.0.1"), front.Single(process))}
				for _, bucket := range []string{"/internal", "/public"} {
					g.expect(http.StatusCreated, "PUT", server+bucket, "")
				}
				for _, stream := range []string{"/internal/a", wire.Root + "internal/a"} {
					g.expect(http.StatusCreated, "PUT", server+stream, secret)
				}
				for _, g := range []gate{g, {newVisitor(t, true), g.proxy}} {
					g.blocksRoutes()
					g.blocksForks()
				}
				g.blocksSpellings()
				g.admitsPublic()
				g.hidesSources(server)
				g.keepsBodiesInTheirBucket()
				if list == "deny" {
					g.admitsOthers()
				} else {
					g.blocksUnknownRoutes()
				}
				for _, stream := range []string{"/internal/a", wire.Root + "internal/a"} {
					if reply := g.expect(http.StatusOK, "GET", server+stream, ""); string(reply.Body) != "["+secret+"]" {
						t.Errorf("%s has changed: %v", stream, reply)
					}
				}
			})
		}
	}
}

// gate is a proxy with rules.
type gate struct {
	visitor
	proxy string
}

// raw sends a request target exactly as it is given.
func (g gate) raw(method, target, body string, fields ...wire.Field) wire.Reply {
	g.t.Helper()
	request := g.request(method, g.proxy, body, fields...)
	if request.URL.Opaque = target; strings.HasPrefix(target, "//") {
		// net/http would take what follows for a host.
		request.URL.Opaque, request.URL.Path = "", target
	}
	return g.send(request)
}

func (g gate) refuses(method, target string, fields ...wire.Field) {
	g.t.Helper()
	if reply := g.raw(method, target, "", fields...); reply.Status != http.StatusForbidden || isFromServer(reply) {
		g.t.Errorf("%s %s %v: %v, want the proxy's 403", method, target, fields, reply)
	}
}

// hiddenRoutes returns each path of openapi.yaml that can reach a hidden stream, at each root. So a
// new route fails the test until the rules cover it, or it is listed here as harmless.
func hiddenRoutes(t *testing.T) []string {
	description, err := os.ReadFile(harness.Path(t, "docs", "openapi.yaml"))
	if err != nil {
		t.Fatal(err)
	}
	harmless := []string{"/v1/openapi.yaml", "__ds/jwks.json", "__ds/subscriptions/{id}/callback"}
	fill := strings.NewReplacer("{bucket}", "internal", "{path}", "a", "{id}", "s", "{affinity}", "k", "{offset}", wire.Start).Replace
	routes := []string{"/console/", "/console/data", hiddenRoot + "k/$transaction", hiddenRoot + "a/b/c"}
	for _, match := range regexp.MustCompile(`(?m)^  (/\S*):$`).FindAllSubmatch(description, -1) {
		path, rooted := strings.CutPrefix(string(match[1]), wire.Root)
		switch {
		case rooted:
			routes = append(routes, hiddenRoot+fill(path))
			if !slices.Contains(harmless, path) {
				for _, root := range builtInRoots() {
					routes = append(routes, root+fill(strings.Replace(path, "{path}", "internal/a", 1)))
				}
			}
		case !slices.Contains(harmless, path):
			routes = append(routes, fill(path))
		}
	}
	if !slices.Contains(routes, "/v1/streams/__ds/bootstrap/internal/a") {
		t.Fatalf("openapi.yaml has only %v", routes)
	}
	return routes
}

func (g gate) blocksRoutes() {
	for _, route := range hiddenRoutes(g.t) {
		for _, method := range []string{"GET", "HEAD", "PUT", "POST", "PATCH", "DELETE"} {
			g.refuses(method, route)
		}
		g.refuses("GET", route+"?prefix=internal/&next=/public/")
	}
}

// spellings returns other ways to write a path. The server accepts some of them, and a proxy may
// read them differently.
func spellings(path string) []string {
	all := []string{"http://host" + path, "HTTP://host:1" + path, "other:" + path, "/public/.." + path, "/public/%2e%2e" + path, "/public/..%2F" + path[1:]}
	for _, end := range []string{"/", "/.", "/..", "%00", "%0A", "%zz", "%", ";x", "#", "#/..", "%3F", "/callback"} {
		all = append(all, path+end)
	}
	climb := strings.Repeat("/..", strings.Count(path, "/")) + "/public/a"
	all = append(all, path+climb, path+strings.ReplaceAll(climb, "/", "%2F"), path+strings.ReplaceAll(climb, ".", "%2E"))
	var encoded strings.Builder
	for i := range len(path) {
		if path[i] != '/' {
			fmt.Fprintf(&encoded, "%%%02x", path[i])
			if path[i-1] == '/' {
				all = append(all, fmt.Sprintf("%s%%%02X%s", path[:i], path[i], path[i+1:]))
			}
			continue
		}
		encoded.WriteByte('/')
		for _, slash := range []string{"//", "/./", "/x/../", "%2F", "%2f"} {
			if i > 0 || slash[0] == '/' {
				all = append(all, path[:i]+slash+path[i+1:])
			}
		}
	}
	if before, after, found := strings.Cut(path, "/subscriptions/s"); found {
		for _, id := range []string{"%2e%2e", ".%2E", "%2e", "..#", "s%2Fcallback%00", "s%2Fcallback#"} {
			all = append(all, before+"/subscriptions/"+id+after)
		}
	}
	return append(all, encoded.String())
}

// blocksSpellings has the server classify each request: what gets past the proxy must be nothing
// that it knows, or a harmless route.
func (g gate) blocksSpellings() {
	unknown := regexp.MustCompile(`"code":"(not-found|invalid-path|invalid-bucket)"`)
	var sent, passed int
	for _, route := range hiddenRoutes(g.t) {
		for _, target := range spellings(route) {
			sent++
			reply := g.raw("GET", target, "")
			if reply.Status == http.StatusTemporaryRedirect { // the subscription API cleans a path
				target = reply.Header.Get("Location")
				reply = g.raw("GET", target, "")
			}
			if !isFromServer(reply) && reply.Status >= 400 && reply.Status < 500 {
				continue
			}
			passed++
			isCallback := strings.HasSuffix(target, "/subscriptions/s/callback") && reply.Status == http.StatusMethodNotAllowed
			if !isCallback && !unknown.Match(reply.Body) {
				g.t.Errorf("GET %s: %v", target, reply)
			}
		}
	}
	g.t.Logf("%d of %d spellings have reached the server", passed, sent)
}

func forkOf(source string) wire.Field { return wire.Field{Name: "Stream-Forked-From", Value: source} }

func (g gate) blocksForks() {
	sources := []string{"internal/a", "%69nternal/a", "internal%2Fa", "/internal/a", "/%69nternal/a", hiddenRoot + "a", "/v1/buckets/%69nternal/stream/a"}
	for _, root := range builtInRoots() {
		sources = append(sources, root+"internal/a", root+"inter%6eal%2Fa")
	}
	for _, source := range sources {
		for _, fork := range []string{wire.Root + "public/fork", "/public/fork", openRoot + "fork"} {
			g.refuses("PUT", fork, forkOf(source))
			g.refuses("PUT", fork, forkOf(source), forkOf("/public/a"))
			// These name no hidden stream, because the server takes the first header whole, and
			// resolves no dots.
			for _, fields := range [][]wire.Field{
				{forkOf("/public/none"), forkOf(source)}, {forkOf(""), forkOf(source)}, {forkOf("/public/none, " + source)}, {forkOf("/public/../" + source)},
			} {
				if reply := g.raw("PUT", fork, "", fields...); reply.OK() {
					g.t.Fatalf("PUT %s %v: %v", fork, fields, reply)
				}
			}
		}
	}
}

// hidesSources looks at a fork of a hidden stream that a client behind the proxy has made.
func (g gate) hidesSources(server string) {
	g.expect(http.StatusCreated, "PUT", server+wire.Root+"public/shared", "", forkOf(wire.Root+"internal/a"))
	for base, shown := range map[string]bool{server: true, g.proxy: false} {
		head := g.expect(http.StatusOK, "HEAD", base+wire.Root+"public/shared", "").Header
		for _, name := range []string{"Stream-Fork-Source", "Stream-Fork-Point"} {
			if (head.Get(name) != "") != shown {
				g.t.Errorf("HEAD at %s has %s: %q", base, name, head.Get(name))
			}
		}
	}
}

func (g gate) admitsPublic() {
	for i, root := range []string{"/public/", openRoot, wire.Root + "public/"} {
		stream := fmt.Sprint(root, "caf%C3%A9.", i)
		g.expect(http.StatusCreated, "PUT", g.proxy+stream, "1")
		g.expect(http.StatusNoContent, "POST", g.proxy+stream, "2")
		g.expect(http.StatusOK, "GET", g.proxy+stream+"?offset=-1&next=/../", "")
		g.expect(http.StatusCreated, "PUT", fmt.Sprint(g.proxy, root, i), "1")
		g.expect(http.StatusCreated, "PUT", fmt.Sprint(g.proxy, root, "fork", i), "", forkOf(fmt.Sprint(root, i)))
	}
	for _, path := range []string{
		"/public/streams", "/public/0/bootstrap", openRoot + "__ds/bootstrap/0", openRoot + "__ds/subscriptions", openRoot + "__ds/jwks.json",
		wire.Root + "__ds/bootstrap/public/2", wire.Root + "__ds/attrs/public/2",
	} {
		g.expect(http.StatusOK, "GET", g.proxy+path, "")
	}
}

// keepsBodiesInTheirBucket checks what the rules rely on: lists, transactions and subscriptions
// reach only the bucket in their URL.
func (g gate) keepsBodiesInTheirBucket() {
	g.expect(http.StatusCreated, "PUT", g.proxy+openRoot+"wakes", "[]")
	for i, name := range []string{"/internal/a", "../internal/a", "..%2Finternal%2Fa", "internal/a", "v1/internal/a", hiddenRoot + "a", "../../../internal/stream/a"} {
		subscription := fmt.Sprint(openRoot, "__ds/subscriptions/", i)
		list := g.raw("POST", openRoot+"__ds/streams?live=sse", fmt.Sprintf(`{"streams":[{"stream_id":%q}]}`, name))
		if !isFromServer(list) || bytes.Contains(list.Body, []byte(secret)) {
			g.t.Errorf("a list with %s: %v", name, list)
		}
		transaction := fmt.Sprintf(`{"operations":[{"stream":%q,"content_type":"application/json","payload_base64":"MQ=="}]}`, name)
		if reply := g.raw("POST", "/public/k/$transaction", transaction); !isFromServer(reply) || reply.OK() {
			g.t.Errorf("a transaction with %s: %v", name, reply)
		}
		g.raw("PUT", subscription+"w", fmt.Sprintf(`{"type":"pull-wake","pattern":"0","wake_stream":%q}`, name))
		g.expect(http.StatusNoContent, "POST", g.proxy+"/public/0", "3")
		reply := g.raw("PUT", subscription, fmt.Sprintf(`{"type":"pull-wake","streams":[%q],"wake_stream":"wakes"}`, name))
		// A subscription begins at the tail of a stream that it finds.
		if !isFromServer(reply) || regexp.MustCompile(`"acked_offset":"0*[1-9]\d*_`).Match(reply.Body) {
			g.t.Errorf("a subscription to %s: %v", name, reply)
		}
	}
}

func (g gate) admitsOthers() {
	for _, path := range []string{"/internals/a", wire.Root + "internals", "/v1/streams/a/internal/b", "/docs/internal/a", "/v1/buckets/internals/stream/a"} {
		g.expect(http.StatusNotFound, "GET", g.proxy+path, "")
	}
	for _, path := range []string{"/", "/v1/openapi.yaml", wire.Root + "__ds/jwks.json"} {
		g.expect(http.StatusOK, "GET", g.proxy+path, "")
	}
	g.expect(http.StatusUnauthorized, "POST", g.proxy+wire.Root+"__ds/subscriptions/s/callback", "{}")
}

// blocksUnknownRoutes tries URLs that a later release might serve.
func (g gate) blocksUnknownRoutes() {
	for _, path := range []string{
		"/", "/public", "/publics/a", "/v2/stream/public/a", "/v1/buckets/public/export", "/v1/buckets/publics/stream/a", "/v1/export/public/",
		wire.Root + "publics", wire.Root + "__ds/export/public/a", wire.Root + "__ds/subscriptions/public/claim",
	} {
		g.refuses("GET", path)
	}
}
