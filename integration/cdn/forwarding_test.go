package cdn

import (
	"bufio"
	"net"
	"net/http"
	"strings"
	"testing"

	"ursula/integration/front"
	guarded "ursula/integration/lib/credentials"
	"ursula/integration/lib/harness"
	"ursula/integration/lib/testtier"
	"ursula/integration/lib/wire"
)

// TestForwarding checks each proxy of the manual against the table "What a proxy must do" of
// docs/operate/proxies.md.
func TestForwarding(t *testing.T) {
	testtier.In(t, testtier.Proxies)
	t.Parallel()
	behindTLS := example{"nginx and varnish", func(t testing.TB, listen string, servers ...front.Server) string {
		cache := front.Varnish(t, harness.Address(t, "127.0.0.1"), servers...)
		return front.Rules{}.Nginx(t, listen, front.Server{Address: strings.TrimPrefix(cache, "http://")})
	}}
	for _, example := range append(examples(), behindTLS) {
		t.Run(example.name, func(t *testing.T) {
			harness.Parallel(t)
			server := harness.Start(t, harness.Config{Args: []string{"--trusted-proxies", "127.0.0.1", "--max-waiters", "4"}})
			root := example.start(t, harness.Address(t, "127.0.0.1"), front.Single(server))
			for _, http2 := range []bool{false, true} {
				v := newVisitor(t, http2)
				keepsLinks(v, root, example.name != "varnish")
				keepsPaths(v, root)
				carriesLongHeaders(v, root)
			}
			v := newVisitor(t, false)
			// The server reads the whole body before it looks at the token.
			v.expect(http.StatusUnauthorized, "POST", root+wire.Root+"__ds/subscriptions/s/ack", strings.Repeat(" ", 64<<20-2)+"{}")
			if testtier.IsLong() {
				tail := v.expect(http.StatusCreated, "PUT", root+wire.Root+"quiet", "1").Next()
				v.expect(http.StatusNoContent, "GET", root+wire.Root+"quiet?live=long-poll&offset="+tail, "")
			}
			streamsEvents(t, root)
			tellsClientsApart(t, root)
		})
	}
}

// keepsLinks claims another host, and another scheme unless the proxy leaves that to a TLS proxy.
func keepsLinks(v visitor, proxy string, setsScheme bool) {
	claims := []wire.Field{{Name: "X-Forwarded-Host", Value: "other.example"}, {Name: "Forwarded", Value: "host=other.example;proto=http"}}
	if setsScheme {
		claims = append(claims, wire.Field{Name: "X-Forwarded-Proto", Value: map[bool]string{true: "http", false: "https"}[strings.HasPrefix(proxy, "https")]})
	}
	url := proxy + wire.Root + "link"
	if location := v.expect(http.StatusCreated, "PUT", url, "", claims...).Header.Get("Location"); location != url {
		v.t.Errorf("Location is %s, want %s", location, url)
	}
	v.expect(http.StatusNoContent, "DELETE", url, "")
}

// keepsPaths sends names that are invalid, unless a proxy cleans them, and one that changes if it
// is decoded twice.
func keepsPaths(v visitor, proxy string) {
	for _, name := range []string{"a//b", "a/./b", "a/x/../b", "a/%2e%2e/b"} {
		// Appends take another route through some proxies.
		for _, method := range []string{"PUT", "POST"} {
			if reply := v.expect(http.StatusBadRequest, method, proxy+wire.Root+name, "1"); !isFromServer(reply) {
				v.t.Errorf("%s %s: %v", method, name, reply)
			}
		}
	}
	url := proxy + wire.Root + "a%2541%3F%20+b"
	if location := v.expect(http.StatusCreated, "PUT", url, "").Header.Get("Location"); location != url {
		v.t.Errorf("Location is %s, want %s", location, url)
	}
	v.expect(http.StatusNoContent, "DELETE", url, "")
}

// carriesLongHeaders uses the longest name and the largest attributes. The name returns in links,
// with the token of the URL.
func carriesLongHeaders(v visitor, proxy string) {
	name, attributes := strings.Repeat("%C3%A9", 510), `{"title":"`+strings.Repeat("t", 16<<10-len(`{"title":""}`))+`"}`
	v.expect(http.StatusCreated, "PUT", proxy+wire.Root+name, "1", wire.Field{Name: "Stream-Attrs", Value: attributes})
	snapshot := proxy + wire.Root + "__ds/snapshot/" + name
	v.expect(http.StatusNoContent, "PUT", snapshot+"?record=1", "1")
	v.expect(http.StatusTemporaryRedirect, "GET", snapshot+"?token="+strings.Repeat("t", 6<<10), "")
	v.expect(http.StatusNoContent, "DELETE", proxy+wire.Root+name, "")
}

// from returns a visitor with its own address.
func from(t *testing.T, address string) visitor {
	v := newVisitor(t, false)
	v.transport.DialContext = (&net.Dialer{LocalAddr: &net.TCPAddr{IP: net.ParseIP(address)}}).DialContext
	return v
}

// follow starts a live read that lasts until the test ends, and returns its status.
func (v visitor) follow(url string, fields ...wire.Field) int {
	response, err := v.transport.RoundTrip(v.request("GET", url+"?live=sse&offset=-1", "", fields...))
	if err != nil {
		v.t.Fatal(err)
	}
	v.t.Cleanup(func() { response.Body.Close() })
	return response.StatusCode
}

// tellsClientsApart lets one client take all live readers. It cannot get more by claiming another
// address, but another client gets one.
func tellsClientsApart(t *testing.T, proxy string) {
	greedy, modest, url := from(t, "127.0.0.2"), from(t, "127.0.0.3"), proxy+wire.Root+"shared"
	greedy.expect(http.StatusCreated, "PUT", url, "1")
	for taken := 0; greedy.follow(url) == http.StatusOK; taken++ {
		if taken > 100 {
			t.Fatal("live readers have no limit")
		}
	}
	claims := []wire.Field{{Name: "X-Forwarded-For", Value: "192.0.2.1"}, {Name: "Forwarded", Value: "for=192.0.2.1"}}
	for _, claim := range claims {
		if status := greedy.follow(url, claim); status != http.StatusTooManyRequests {
			t.Errorf("the greedy client with %v: %d", claim, status)
		}
	}
	if status := modest.follow(url); status != http.StatusOK {
		t.Errorf("the other client: %d", status)
	}
}

// streamsEvents appends only after the first event, to a stream and to a list. A proxy that buffers
// delivers that event only when the server has ended the response, and so never the second.
func streamsEvents(t *testing.T, proxy string) {
	v := newVisitor(t, true)
	for name, request := range map[string]*http.Request{
		"single": v.request("GET", proxy+wire.Root+"single?live=sse&offset=-1", ""),
		"listed": v.request("POST", proxy+wire.Root+"__ds/streams?live=sse", `{"streams":[{"stream_id":"listed"}]}`),
	} {
		v.expect(http.StatusCreated, "PUT", proxy+wire.Root+name, `"first"`)
		response, err := v.transport.RoundTrip(request)
		if err != nil {
			t.Fatal(err)
		}
		defer response.Body.Close()
		lines := bufio.NewScanner(response.Body)
		await := func(text string) {
			for lines.Scan() {
				if strings.Contains(lines.Text(), text) {
					return
				}
			}
			t.Fatalf("%s: no event with %s: %v", name, text, lines.Err())
		}
		await("first")
		v.expect(http.StatusNoContent, "POST", proxy+wire.Root+name, `"second"`, wire.Closing())
		await("second")
		for lines.Scan() { // until the server has ended the read
		}
	}
}

// TestTheDurableProxyGetsItsBucket uses the reverse proxy of docs/use/applications.md.
func TestTheDurableProxyGetsItsBucket(t *testing.T) {
	testtier.In(t, testtier.Proxies)
	harness.Parallel(t)
	keys := guarded.New(t)
	server := harness.Start(t, harness.Config{Args: append(keys.Flags(), "--compress-sse")}).URL()
	proxy := front.TokenNginx(t, harness.Address(t, "127.0.0.1"), strings.TrimPrefix(server, "http://"), keys.Token)
	application, operator := newVisitor(t, false), newVisitor(t, false)
	operator.bearer = keys.Token
	operator.expect(http.StatusCreated, "PUT", server+"/responses", "")
	url, large := proxy+"/v1/streams/a", `"`+strings.Repeat("x", 2<<20)+`"`
	if location := application.expect(http.StatusCreated, "PUT", url, large).Header.Get("Location"); location != url {
		t.Errorf("Location is %s, want %s", location, url)
	}
	if reply := operator.expect(http.StatusOK, "GET", server+"/responses/a", ""); string(reply.Body) != "["+large+"]" {
		t.Errorf("the bucket has %v", reply)
	}
	events := application.compressedEvents(url + "?offset=now&live=sse")
	application.expect(http.StatusNoContent, "POST", url, "1")
	for line := ""; line != "data:[1]\n"; {
		var err error
		if line, err = events.ReadString('\n'); err != nil {
			t.Fatalf("the compressed events end before the message: %v", err)
		}
	}
	for _, path := range []string{"/responses/a", "/v1/streams/../stream/a", "/v1/streams/..%2F..%2F..%2Fstream/a"} {
		if reply := application.send(application.request("GET", proxy+path, "")); isFromServer(reply) {
			t.Errorf("%s has reached the server: %v", path, reply)
		}
	}
}
