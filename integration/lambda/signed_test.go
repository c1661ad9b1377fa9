package lambda_test

import (
	"net/http"
	"strings"

	"ursula/integration/lib/credentials"
	"ursula/integration/lib/harness"
)

// trimmed is a closed stream in a bucket, whose first message was replaced by a snapshot.
const trimmed = "/docs/room/a"

// createTrimmed creates that stream, and returns the query of a signed URL for it.
func createTrimmed(c client, keys *credentials.Credentials, node string) string {
	json := []string{"Content-Type", "application/json"}
	c.expect(node, request{method: "PUT", target: "/docs"}, http.StatusCreated)
	c.expect(node, request{method: "PUT", target: trimmed, body: "[1,2]", header: json}, http.StatusCreated)
	c.expect(node, request{method: "PUT", target: trimmed + "/snapshot?record=1", body: "{}", header: json}, http.StatusNoContent)
	c.expect(node, request{method: "PUT", target: trimmed + "/retention?record=1"}, http.StatusNoContent)
	c.expect(node, request{method: "POST", target: trimmed, header: []string{"Stream-Closed", "true"}}, http.StatusNoContent)
	signed, err := keys.Sign(c.Context(), node+trimmed, "1h")
	if err != nil {
		c.Fatal(signed, err)
	}
	return strings.TrimPrefix(signed, node+trimmed)
}

func signedGet(target string) request {
	return request{method: "GET", target: target, header: []string{"Authorization", ""}}
}

// readsWithASignedURL reads the stream with a function that reaches no node.
func readsWithASignedURL(c client, f *function, query string) {
	for _, base := range []string{f.balancer, f.single, f.url} {
		var gone answer
		harness.Until(c.T, "the trimmed stream is in the object store", func() bool {
			gone = c.send(base, signedGet(trimmed+query+"&max_bytes=100"))
			return gone.status == http.StatusGone
		})
		if link := gone.header.Get("Link"); !strings.Contains(link, trimmed+"/bootstrap"+query+">") || gone.header.Get("Cache-Control") != "no-store" {
			c.Errorf("Link is %s, and Cache-Control %q", link, gone.header.Get("Cache-Control"))
		}
		rest := trimmed + query + "&max_bytes=100&offset=" + gone.header.Get("Stream-Next-Offset")
		if got := c.expect(base, signedGet(rest), http.StatusOK); got.body != "[2]" {
			c.Errorf("read %q", got.body)
		}
		c.expect(base, signedGet("/mail/room/a"+query+"&max_bytes=100"), http.StatusNotFound)
	}
}

// passesOnASignedURL requests the extensions of the stream, which a node has to answer.
func passesOnASignedURL(c client, f *function, query string) {
	for _, base := range []string{f.balancer, f.single, f.url} {
		c.expect(base, signedGet(trimmed+"/bootstrap"+query), http.StatusOK)
		location := c.expect(base, signedGet(trimmed+"/snapshot"+query), http.StatusTemporaryRedirect).header.Get("Location")
		_, below, _ := strings.Cut(location, trimmed)
		if got := c.expect(base, signedGet(trimmed+below), http.StatusOK); got.body != "{}" {
			c.Errorf("%s has %q", location, got.body)
		}
	}
}
