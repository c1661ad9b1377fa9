package lambda_test

import (
	"bytes"
	"math/rand/v2"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"

	"ursula/integration/lib/credentials"
	"ursula/integration/lib/harness"
	"ursula/integration/lib/s3proxy"
	"ursula/integration/lib/s3server"
	"ursula/integration/lib/testtier"
)

const _ = testtier.Processes

// binary is the type of a stream of bytes.
var binary = []string{"Content-Type", "application/octet-stream"}

func TestMain(m *testing.M) { harness.Main(m) }

// TestLambda is one test, because all of it needs the same streams in a bucket.
func TestLambda(t *testing.T) {
	program := build(t)
	s3, keys := s3server.Start(t), credentials.New(t)
	store, large, c := s3.NewStore(t, s3.URL), largeContent(), client{t, keys.Token}
	node := harness.Start(t, harness.Config{
		Args: store.Serve(append(keys.Flags(), "--cold-interval", "1s", "--long-poll-timeout", "100ms", "--compress-sse")...), Env: store.Env,
	})
	c.put(node.URL(), "large", "application/octet-stream", large[:30<<20])
	for _, part := range [][]byte{large[:30<<20], large[:4<<20]} {
		c.expect(node.URL(), request{method: "POST", target: "/v1/stream/large", body: string(part), header: binary}, http.StatusNoContent)
	}
	c.expect(node.URL(), request{method: "POST", target: "/v1/stream/large", header: []string{"Stream-Closed", "true"}}, http.StatusNoContent)
	signed := createTrimmed(c, keys, node.URL())
	c.expect(node.URL(), request{method: "PUT", target: deep, body: "deep", header: binary}, http.StatusCreated)
	c.put(node.URL(), "json", "application/json", []byte(`[{"n":1},{"n":2},{"n":3}]`))
	c.put(node.URL(), "a%2Fb%20c/%C3%BC", "text/plain; charset=utf-8", []byte("grüße"))

	files := publish(t, store, keys.Flags())
	policy := files.replace("policy.toml", "") // nobody may do anything
	requests := observe(t, s3)
	settings := append(append(store.Env, files.settings...), "URSULA_COLD="+store.URL, "URSULA_S3_PATH_STYLE=true")
	alone := start(t, program, append(settings, "URSULA_S3_ENDPOINT="+requests.URL)...)
	last := request{method: "GET", target: "/v1/stream/a%2Fb%20c/%C3%BC?max_bytes=100"}
	c.expect(alone.balancer, last, http.StatusNotFound)
	files.replace("policy.toml", policy)
	harness.Until(t, "the last stream is in the bucket, and may be read", func() bool { return c.send(alone.balancer, last).status == http.StatusOK })

	t.Run("answers like a node", func(t *testing.T) {
		awake := start(t, program, append(settings, "URSULA_S3_ENDPOINT="+s3.URL, "URSULA_FORWARD=http://127.0.0.1:1,"+node.URL())...)
		answersLikeANode(client{t, keys.Token}, awake, node.URL())
		passesOnASignedURL(client{t, keys.Token}, awake, signed)
		passesEventsUncompressed(client{t, keys.Token}, awake, node.URL())
	})
	t.Run("records traces", func(t *testing.T) { recordsTraces(t, program, s3) })
	t.Run("applies the settings of buckets", func(t *testing.T) { appliesBucketSettings(t, program, s3) })
	t.Run("redirects large messages", func(t *testing.T) { redirectsLargeMessages(t, program, s3, keys) })
	t.Run("reads a bucket with a signed URL", func(t *testing.T) { readsWithASignedURL(client{t, keys.Token}, alone, signed) })
	harness.Until(t, "the deep stream is read from the object store", func() bool {
		return c.send(alone.balancer, request{method: "GET", target: deep + "?max_bytes=9"}).body == "deep"
	})
	node.Kill()
	t.Run("reads without nodes", func(t *testing.T) { readsAlone(client{t, keys.Token}, alone, large) })
	t.Run("asks little, and breaks off what it cannot complete", func(t *testing.T) {
		requests.forget()
		f := start(t, program, append(settings, "URSULA_S3_ENDPOINT="+requests.URL)...)
		var incarnation string
		for _, read := range []struct {
			position string
			most     int
		}{
			{"-1", 4}, // the function knows nothing
			// The function knows the stream, and needs the block table of another object.
			{"0000000050000000_", 2},
			{"0000000049500000_", 1}, // it knows the object, too
		} {
			offset := read.position + incarnation
			got := client{t, keys.Token}.expect(f.url, request{method: "GET", target: "/v1/stream/large?max_bytes=1000&offset=" + offset}, http.StatusOK)
			if asked := requests.forget(); rounds(t, store.Dir, asked) > read.most {
				t.Errorf("before the first bytes at %s, it asks for %q", offset, asked)
			}
			_, incarnation, _ = strings.Cut(got.header.Get("Stream-Next-Offset"), "_")
		}
		breaksOff(client{t, keys.Token}, f, requests)
	})
}

// largeContent returns 64 MiB that repeat every 2 MiB. Only a quarter is compressible, so reading
// it takes many requests.
func largeContent() []byte {
	unit := bytes.Repeat([]byte("0123456789abcdef"), 128<<10)
	_, _ = rand.NewChaCha8([32]byte{}).Read(unit[len(unit)/4:])
	return bytes.Repeat(unit, 32)
}

// breaksOff reads a stream while the store fails after some requests: the response must not look
// whole.
func breaksOff(c client, f *function, store *requests) {
	var count atomic.Int64
	store.Set(s3proxy.Rule{Fault: func(w http.ResponseWriter, r *http.Request, next http.Handler) {
		if count.Add(1) > 8 {
			next = http.NotFoundHandler()
		}
		next.ServeHTTP(w, r)
	}})
	got, err := c.try(f.url, request{method: "GET", target: "/v1/stream/large"})
	if err == nil || got.status != http.StatusOK || got.body == "" {
		c.Errorf("%d with %d bytes, %v", got.status, len(got.body), err)
	}
}

// far returns an offset in the stream that an answer is of, behind all that was read ahead.
func far(of answer) string {
	_, incarnation, _ := strings.Cut(of.header.Get("Stream-Next-Offset"), "_")
	return "0000000050000000_" + incarnation
}
