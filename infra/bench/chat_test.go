package bench

import (
	"bufio"
	"bytes"
	"compress/gzip"
	"encoding/json"
	"errors"
	"net/http"
	"os"
	"regexp"
	"slices"
	"testing"
)

// edge/sdk/test/traffic.test.js compares the SDK with the same file.
func TestChatAppendsAreThoseOfTheSDK(t *testing.T) {
	var want struct {
		Path, Chunk string
		Headers     map[string]string
	}
	text, err := os.ReadFile("../../edge/sdk/test/fixtures/chat-append.json")
	if err := errors.Join(err, json.Unmarshal(text, &want)); err != nil {
		t.Fatal(err)
	}
	match := func(pattern, got string) {
		t.Helper()
		if !regexp.MustCompile(pattern).MatchString(got) {
			t.Errorf("%q does not match %s", got, pattern)
		}
	}
	for _, batch := range []int{1, 3} {
		post := chatAppend(t, batch)
		match(want.Path, post.RequestURI)
		for name, pattern := range want.Headers {
			match(pattern, post.Header.Get(name))
			post.Header.Del(name)
		}
		if len(post.Header) != len(fetchFields())+1 { // and Content-Length
			t.Errorf("further headers: %v", post.Header)
		}
		var chunks []json.RawMessage
		if err := json.NewDecoder(post.Body).Decode(&chunks); err != nil || len(chunks) != batch {
			t.Fatalf("%d chunks, want %d: %v", len(chunks), batch, err)
		}
		for _, chunk := range chunks {
			match(want.Chunk, string(chunk))
		}
	}
}

// chatAppend returns the first request that ClientTraffic counts for a ChatShape.
func chatAppend(t *testing.T, batch int) *http.Request {
	t.Helper()
	shape := ChatShape(batch)
	tokens, err := newPayloads(mediaJSON, shape.Size)
	if err != nil {
		t.Fatal(err)
	}
	c := lockstep{
		answer: newAnswer(Target{path: "/v1/stream"}, tokens, shape),
		writer: &conn{host: host{address: "127.0.0.1", token: "secret"}},
	}
	post, err := http.ReadRequest(bufio.NewReader(bytes.NewReader(c.post())))
	if err != nil {
		t.Fatal(err)
	}
	return post
}

func TestCompressedEventsAreDecodedWhereverReadsEnd(t *testing.T) {
	a := testAnswer(t, 3)
	for _, readSize := range []int{1, 7, 1000} {
		var body bytes.Buffer
		zip, z, checker := gzip.NewWriter(&body), newInflater(), tokenChecker{answer: a}
		defer z.stop()
		for n := range 3 {
			_, err := zip.Write(events(a, n))
			if err := errors.Join(err, zip.Flush()); err != nil {
				t.Fatal(err)
			}
			for read := range slices.Chunk(body.Next(body.Len()), readSize) {
				content, err := z.decode(read)
				if err := errors.Join(err, checker.check(content)); err != nil {
					t.Fatalf("reads of %d: %v", readSize, err)
				}
			}
			if checker.appends() != n+1 {
				t.Fatalf("reads of %d: append %d is held back", readSize, n)
			}
		}
		if _, err := z.decode([]byte("\xff is no block")); err == nil {
			t.Errorf("reads of %d: a damaged body passed", readSize)
		}
	}
}
