package streamcmd

import (
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"path"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
)

func importing(t *testing.T, input string, args ...string) (stderr string, err error) {
	args = append([]string{"append", "--lines", "--producer", "p"}, args...)
	return runCommand(t.Context(), strings.NewReader(input), io.Discard, args...)
}

func mustImport(t *testing.T, input string, args ...string) {
	t.Helper()
	if stderr, err := importing(t, input, args...); err != nil || strings.Contains(stderr, "could not be compared") {
		t.Errorf("%.40q: %v, said %q", input, err, stderr)
	}
}

func TestAnUnfinishedLineIsContinued(t *testing.T) {
	s := newServer(t, 0)
	const whole = "aaa\na😀\r\n\nabab\nz"
	for _, contentType := range []string{typeText, typeBinary} {
		for step := 1; step <= 5; step++ {
			url := s.create(contentType)
			for n := step; n < len(whole)+step; n += step {
				input := whole[:min(n, len(whole))]
				mustImport(t, input, url)
				mustImport(t, input, url)
				expectContent(t, url, input)
			}
		}
	}
}

// texts returns all texts of "a" and line feeds that have the given length.
func texts(length int) []string {
	if length == 0 {
		return []string{""}
	}
	var all []string
	for _, text := range texts(length - 1) {
		all = append(all, text+"a", text+"\n")
	}
	return all
}

func TestEarlierTextIsNotTakenForPartOfALine(t *testing.T) {
	s := newServer(t, 0)
	for _, earlier := range slices.Concat(texts(0), texts(1), texts(2)) {
		for _, whole := range texts(3) {
			for _, cuts := range [][]int{{1, 3}, {2, 3}, {1, 2, 3}} {
				url := s.create(typeText)
				do(t, earlier, "append", url)
				for _, n := range cuts {
					mustImport(t, whole[:n], url)
					expectContent(t, url, earlier+whole[:n])
				}
			}
		}
	}
}

func TestTextOfAnotherWriterIsNotTakenForPartOfALaterLine(t *testing.T) {
	url := newServer(t, 0).create(typeText)
	mustImport(t, "one\n", url)
	do(t, "a", "append", url)
	mustImport(t, "one\na", url)
	mustImport(t, "one\naab\n", url)
	expectContent(t, url, "one\naaab\n")
}

func TestALineWithAnUnknownStartIsRefused(t *testing.T) {
	s := newServer(t, 0)
	url := s.create(typeText)
	do(t, "a", "append", url)
	mustImport(t, "a", url)
	relay := httptest.NewServer(&httputil.ReverseProxy{Rewrite: func(r *httputil.ProxyRequest) {
		r.Out.URL.Scheme, r.Out.URL.Host = "http", strings.Split(url, "/")[2]
		r.Out.URL.Path = strings.Replace(r.In.URL.Path, "bootstrap", "unknown", 1)
	}})
	defer relay.Close()
	for _, input := range []string{"aa", "aab\n"} {
		_, err := importing(t, input, relay.URL+"/v1/stream/"+path.Base(url))
		if err == nil || !strings.Contains(err.Error(), "unknown how much of the line") {
			t.Errorf("%q: %v", input, err)
		}
		expectContent(t, url, "aa")
	}
}

func TestALineOfSeveralPagesIsContinued(t *testing.T) {
	url, whole := newServer(t, 0).create(typeText), "a\n"+strings.Repeat("é", 1<<20+9)+"\nb\n"
	for _, n := range []int{1<<20 + 5, len(whole) - 3, len(whole)} {
		mustImport(t, whole[:n], url)
	}
	expectContent(t, url, whole)
}

func TestOnlyTheSameLineIsContinued(t *testing.T) {
	s := newServer(t, 0)
	for _, inputs := range [][]string{
		{"one\ntwo", "one\nother\n"},
		{"two", "other\n"},
		{"one\ntwo", "one\ntw\nx\n"},
		{"one\ntwo\n", "one\ntwo more\n"},
		{"one\nt", "one\ntwo", "one\ntwin\n"},
		{"one\nt", "one\ntwo\n", "one\ntwo more\n"},
	} {
		url, last := s.create(typeText), len(inputs)-1
		for _, input := range inputs[:last] {
			mustImport(t, input, url)
		}
		if _, err := importing(t, inputs[last], url); err == nil || !strings.Contains(err.Error(), "--epoch 1") {
			t.Errorf("%q: %v", inputs, err)
		}
		expectContent(t, url, inputs[last-1])
	}
}

func TestTheRestOfALineIsStoredOnce(t *testing.T) {
	const whole = "one\ntwo\nthree\n"
	for _, rival := range []string{"", "one\ntw", "one\ntwo\n", whole} {
		s := newServer(t, 0)
		url := s.create(typeText)
		mustImport(t, "one\nt", url)
		var disturbed atomic.Bool
		s.use(func(w http.ResponseWriter, r *http.Request, next http.Handler) {
			if r.Header.Get("If-Match") != "" && !disturbed.Swap(true) {
				if rival == "" { // the response is lost
					next.ServeHTTP(httptest.NewRecorder(), r)
					panic(http.ErrAbortHandler)
				}
				mustImport(t, rival, url)
			}
			next.ServeHTTP(w, r)
		})
		mustImport(t, whole, url)
		expectContent(t, url, whole)
		if !disturbed.Load() {
			t.Error("there was no conditional append")
		}
	}
}

func TestALineIsContinuedAfterATrim(t *testing.T) {
	s := newTrimming(t)
	s.do("", "create", "a", "--content-type", typeText)
	mustImport(t, "one\ntwo\nt", "a", "--server", s.url)
	s.trim("a", 4)
	mustImport(t, "one\ntwo\nthree and more\n", "a", "--server", s.url)
	if got := do(t, "", "read", "a", "--server", s.url); got != "two\nthree and more\n" {
		t.Errorf("the stream has %q", got)
	}
}
