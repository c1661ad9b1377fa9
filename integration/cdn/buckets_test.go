package cdn

import (
	"net/http"
	"strings"
	"testing"

	"ursula/integration/front"
	guarded "ursula/integration/lib/credentials"
	"ursula/integration/lib/harness"
	"ursula/integration/lib/testtier"
	"ursula/integration/lib/wire"
)

// bucketReads reads a closed stream in a bucket several times. Only the first read reaches the
// server.
func (s *site) bucketReads(t *testing.T) {
	// The bucket may exist from the test of another cache.
	if _, err := s.open.Create(t.Context(), "/open", nil); err != nil {
		t.Fatal(err)
	}
	stream := "/open/" + strings.ReplaceAll(t.Name(), "/", "-")
	first := must(t, s.open.Create, stream, "one ").Next()
	must(t, s.open.Append, stream, "two", wire.Closing())
	target := stream + "?offset=" + first
	for range 3 {
		if r := newClient(t, s.cache).get(t, target); string(r.Body) != "two" {
			t.Fatalf("%s: %v", target, r)
		}
	}
	if n := s.origin.requests(target); n != 1 {
		t.Errorf("%d requests reached the server, want 1", n)
	}
}

// TestExamples uses buckets and signed URLs through each proxy configuration that the documentation
// recommends.
func TestExamples(t *testing.T) {
	testtier.In(t, testtier.Proxies)
	harness.Parallel(t)
	keys := guarded.New(t)
	server := harness.Start(t, harness.Config{Args: append(keys.Flags(), "--trusted-proxies", "127.0.0.0/8")})
	for _, example := range examples() {
		t.Run(example.name, func(t *testing.T) {
			proxy := example.start(t, harness.Address(t, "127.0.0.1"), front.Single(server))
			backend := newVisitor(t, true)
			backend.bearer = keys.Token
			signedURLs(backend, keys, proxy+"/"+example.name+"-private", false)
			signedURLs(backend, keys, proxy+"/"+example.name+"-public", true)
		})
	}
}

// signedURLs creates a bucket with a trimmed stream, and has several clients follow the same links
// one after the other. Each must get its own token back, and nobody else's.
func signedURLs(backend visitor, keys *guarded.Credentials, bucket string, public bool) {
	t, stream, settings := backend.t, bucket+"/room/a", ""
	if public {
		settings = `{"public_read":true}`
	}
	backend.expect(http.StatusCreated, "PUT", bucket, settings)
	backend.expect(http.StatusCreated, "PUT", stream, "[1,2]")
	at := backend.expect(http.StatusNoContent, "PUT", stream+"/snapshot?record=1", `{"sum":1}`).Header.Get("Stream-Snapshot-Offset")
	backend.expect(http.StatusNoContent, "PUT", stream+"/retention/"+at, "")
	backend.expect(http.StatusOK, "GET", bucket+"/streams", "")

	var queries []string
	for _, lifetime := range []string{"1h", "2h"} {
		signed, err := keys.Sign(t.Context(), stream, lifetime)
		if err != nil {
			t.Fatal(signed, err)
		}
		queries = append(queries, strings.TrimPrefix(signed, stream))
	}
	if public {
		queries = append(queries, "")
	}
	browser := visitor{t: t, transport: backend.transport}
	for _, query := range queries {
		link := browser.expect(http.StatusGone, "GET", stream+query, "").Header.Get("Link")
		if want := "<" + stream + "/bootstrap" + query + `>; rel="alternate"`; link != want {
			t.Errorf("Link is %s, want %s", link, want)
		}
		browser.expect(http.StatusOK, "GET", stream+"/bootstrap"+query, "")
		location := browser.expect(http.StatusTemporaryRedirect, "GET", stream+"/snapshot"+query, "").Header.Get("Location")
		if want := stream + "/snapshot/" + at + query; location != want {
			t.Fatalf("Location is %s, want %s", location, want)
		}
		browser.expect(http.StatusOK, "GET", location, "")
	}
	if !public {
		browser.expect(http.StatusUnauthorized, "GET", stream+"/bootstrap", "")
	}
}
