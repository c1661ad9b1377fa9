package console_test

import (
	"encoding/json"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"ursula/control/console"
	"ursula/control/placement"
)

// Persian needs U+200C, which is no control.
const (
	readable     = "שלום مرحبا می\u200cروم"
	withControls = readable + "\u202e\u2067\u0085\x1b[2J"
	withEscapes  = readable + `\u202e\u2067\u0085\x1b[2J`
)

// answerWithControls plays a public protocol that has control characters in every text.
func answerWithControls(w http.ResponseWriter, r *http.Request) {
	type object = map[string]any
	const text = withControls
	if strings.HasSuffix(r.URL.Path, "/refused") {
		w.WriteHeader(http.StatusForbidden)
	}
	stream := object{
		"stream_id": text, "content_type": text, "status": "deleted", "forks": []string{text},
		"path": text, "pending_since": "2026-01-01T00:00:00Z", "attempt": object{"error": text},
	}
	_ = json.NewEncoder(w).Encode(object{
		"title": text, "detail": text, "holder": text, "pattern": text, "failure": object{"message": text},
		"streams": []object{stream}, "subscriptions": []object{{"id": text}},
	})
}

func TestPagesShowControlsAsEscapes(t *testing.T) {
	h := console.New(console.Options{
		Streams: http.HandlerFunc(answerWithControls),
		Access:  credentials{},
		History: noHistory,
		URL:     func(*http.Request) string { return "http://streams.test" },
		Status: func() (placement.Status, bool) {
			return placement.Status{Members: []placement.MemberStatus{{ID: "a", Address: withControls}}}, true
		},
	})
	for _, path := range []string{"", "stream?name=a", "subscription?id=a", "subscription?id=refused", "servers"} {
		page := get(h, console.Root+path).Body.String()
		if strings.ContainsAny(page, "\u202e\u2067\x1b\u0085") || !strings.Contains(page, withEscapes) {
			t.Errorf("%q: %q", path, page)
		}
	}

	// With escapes in its field, the form would delete another stream.
	const name = "a\u202eb"
	page := get(h, console.Root+"stream?name="+url.QueryEscape(name)).Body.String()
	for _, want := range []string{`<title>a\u202eb · `, `<h1>a\u202eb</h1>`, `type="hidden" name="name" value="` + name + `"`} {
		if !strings.Contains(page, want) {
			t.Errorf("%q lacks %q", page, want)
		}
	}
}

func TestOnlyPlainMakesTextNodes(t *testing.T) {
	files, _ := filepath.Glob("*.go") // the pattern is valid
	textNode := regexp.MustCompile(`\bg\.(Text|Raw)f?\b`)
	calls := 0
	for _, file := range files {
		source, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		if !strings.HasSuffix(file, "_test.go") {
			calls += len(textNode.FindAll(source, -1))
		}
	}
	if calls != 1 {
		t.Errorf("%d calls make text nodes, want only that in plain", calls)
	}
}
