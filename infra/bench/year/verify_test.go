package main

import (
	"crypto/sha256"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"ursula/infra/bench"
	"ursula/integration/lib/testtier"
)

const _ = testtier.SlowPackage

func TestVerifyAcceptsOnlyWhatWasAcknowledged(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch r.URL.RequestURI() {
		case "/s?offset=-1":
			w.Header().Set("Stream-Next-Offset", "1")
			fmt.Fprint(w, "a")
		case "/s?offset=1":
			w.Header().Set("Stream-Up-To-Date", "true")
			fmt.Fprint(w, "b")
		default:
			http.NotFound(w, r)
		}
	}))
	defer server.Close()
	target, err := bench.ParseTarget("t", []string{server.URL})
	if err != nil {
		t.Fatal(err)
	}
	line := func(path, content string) string {
		return fmt.Sprintf("%s %x\n", path, sha256.Sum256([]byte(content)))
	}
	good := line("s", "ab")
	for lines, want := range map[string]bool{
		good: true, "": false, good + line("s", "abc"): false, line("s", "a"): false, line("s", "ba"): false, line("lost", ""): false,
	} {
		if err := verify(target, strings.NewReader(lines)); (err == nil) != want {
			t.Errorf("%q: %v", lines, err)
		}
	}
}
