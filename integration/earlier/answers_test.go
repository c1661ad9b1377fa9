package earlier

import (
	"bytes"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"errors"
	"net/http"
	"os"
	"regexp"
	"strings"
	"testing"

	"ursula/integration/lib/wire"
)

// answer is what a server says to a read.
type answer struct {
	Path   string            `json:"path"`
	Status int               `json:"status"`
	Header map[string]string `json:"header"`
	Body   []byte            `json:"body"`

	digestStart, retained string
}

// restarted reports whether the digest of a trimmed JSON stream is that of exactly its retained
// messages. The daily scrub restarts such a digest, and is due at once on a directory that is older
// than a day.
func (a answer) restarted() bool {
	lines := strings.ReplaceAll(strings.TrimSuffix(strings.TrimPrefix(string(a.Body), "["), "]"), ",\n", "\n") + "\n"
	sum := sha256.Sum256([]byte(lines))
	position, _ := wire.Position(a.retained)
	return position > 0 && a.digestStart == a.retained && a.Header["Stream-Digest"] == "sha-256=:"+base64.StdEncoding.EncodeToString(sum[:])+":"
}

// promised are the headers that no build may change for a stream that is there.
func promised() []string {
	return []string{"Content-Type", "Stream-Next-Offset", "Stream-Closed", "Stream-TTL", "Stream-Expires-At",
		"Stream-Digest", "Stream-Record-Next", "Stream-Snapshot-Offset", "Stream-Snapshot-Digest",
		"Stream-Identity", "Stream-Compaction", "Stream-Compacted-Offset"}
}

// ask reads everything that fill has written below the folders.
func ask(t *testing.T, client *wire.Client, folders ...string) (answers []answer) {
	t.Helper()
	for _, folder := range folders {
		w := writer{t, client, folder}
		for _, name := range names() {
			answers = append(answers, w.ask(folder+name))
		}
		answers = append(answers, w.ask(w.subscription()), w.ask("__ds/attrs/"+folder+"noted"), w.ask("__ds/snapshot/"+folder+"cut"))
		for _, path := range w.featurePaths() {
			answers = append(answers, w.ask(path))
		}
		for _, c := range w.copies() {
			answers = append(answers, w.ask(c.copy))
		}
	}
	return append(answers, writer{t: t, client: client}.ask("__ds/jwks.json"))
}

func (w writer) ask(path string) answer {
	w.t.Helper()
	from := "-1"
	if strings.Contains(path, "__ds/snapshot/") {
		from = "" // the newest one
	}
	read, err := w.client.Read(w.t.Context(), path, from)
	if err == nil && read.Status == http.StatusGone && read.Next() != "" { // it begins later
		read, err = w.client.Read(w.t.Context(), path, read.Next())
	}
	head, failed := w.client.Head(w.t.Context(), path)
	if err := errors.Join(err, failed); err != nil {
		w.t.Fatal(err)
	}
	a := answer{Path: path, Status: read.Status, Header: make(map[string]string)}
	if !read.OK() {
		return a // the words of an error may change
	}
	a.Body, a.digestStart, a.retained = read.Body, head.Header.Get("Stream-Digest-Start"), head.Header.Get("Stream-Retained-Offset")
	for _, header := range []http.Header{read.Header, head.Header} {
		for _, name := range promised() {
			if value := header.Get(name); value != "" {
				a.Header[name] = value
			}
		}
	}
	return a
}

// load reads what an earlier build has answered.
func load(t *testing.T, path string) (answers []answer) {
	t.Helper()
	content, err := os.ReadFile(path)
	if err == nil {
		err = json.Unmarshal(content, &answers)
	}
	if err != nil {
		t.Fatal(err)
	}
	return answers
}

// require asks the same again.
func require(t *testing.T, client *wire.Client, answers []answer) {
	t.Helper()
	for _, want := range answers {
		got := writer{t: t, client: client}.ask(want.Path)
		if strings.Contains(want.Path, "__ds/subscriptions/") {
			// The test's claims and appends change these members, and earlier releases lack some.
			changing := regexp.MustCompile(`,"holder":"w"|,"backlog":\{[^{}]*\}|,"pending_bytes":\d+,"pending_since":"[^"]*"`)
			got.Body, want.Body = changing.ReplaceAll(got.Body, nil), changing.ReplaceAll(want.Body, nil)
		}
		if got.Status != want.Status || !bytes.Equal(got.Body, want.Body) {
			t.Errorf("%s: %d with %d bytes, was %d with %d bytes", want.Path, got.Status, len(got.Body), want.Status, len(want.Body))
		}
		for name, value := range want.Header {
			if got.Header[name] != value && !(name == "Stream-Digest" && got.restarted()) {
				t.Errorf("%s: %s is %q, was %q", want.Path, name, got.Header[name], value)
			}
		}
	}
}
