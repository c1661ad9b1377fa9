package streamcmd

import (
	"bytes"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"ursula/cmd/ursula/streamcmd/streamappend"
	"ursula/integration/lib/testtier"
)

// zeros is an input without end.
type zeros struct{}

func (zeros) Read(p []byte) (int, error) {
	clear(p)
	return len(p), nil
}

func TestInputIsReadOnlyUntilTheServerRefusesIt(t *testing.T) {
	testtier.Large(t)
	s := newServer(t, 1<<20)
	url := s.create(typeBinary)
	tail := strings.TrimSpace(do(t, "x", "append", url))
	for _, args := range [][]string{{"create", s.root + "new"}, {"snapshot", "put", url, "--at", tail}} {
		in := &countingReader{in: io.LimitReader(zeros{}, 8*streamappend.MaxBuffered)}
		_, err := runCommand(t.Context(), in, io.Discard, args...)
		if err == nil || !strings.Contains(err.Error(), "--max-body") || in.count.Load() > 2*streamappend.MaxBuffered {
			t.Errorf("%s has read %d bytes: %v", args[0], in.count.Load(), err)
		}
	}
}

func TestALargeCreationIsRetriedWithAllOfItsInput(t *testing.T) {
	testtier.Large(t)
	text := strings.Repeat("x", 1<<20)
	values := strings.Repeat(`{"a":"`+text+`"}`+"\n", 33)
	want := "[" + strings.ReplaceAll(strings.TrimSpace(values), "\n", ",") + "]"
	var requests atomic.Int64
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if body, _ := io.ReadAll(r.Body); !bytes.Equal(body, []byte(want)) {
			t.Errorf("a body of %d bytes, want %d", len(body), len(want))
		}
		if requests.Add(1) == 1 {
			w.WriteHeader(http.StatusServiceUnavailable)
			return
		}
		w.Header().Set("Stream-Next-Offset", "1")
		w.WriteHeader(http.StatusCreated)
	}))
	defer server.Close()
	_, err := runCommand(t.Context(), strings.NewReader(values), io.Discard, "create", server.URL+"/v1/stream/s", "--content-type", typeJSON)
	if err != nil || requests.Load() != 2 {
		t.Errorf("%v after %d requests", err, requests.Load())
	}
}

func TestALongJSONLineIsAppendedIfTheServerTakesIt(t *testing.T) {
	testtier.Large(t)
	url := newServer(t, 2*streamappend.MaxBuffered).create(typeJSON)
	content := "1\n[\"" + strings.Repeat("x", streamappend.MaxBuffered+1000) + "\",2]\n3\n"
	for range 2 { // the second run skips all lines
		if _, err := runCommand(t.Context(), strings.NewReader(content), io.Discard, "append", url, "--lines", "--producer", "p"); err != nil {
			t.Fatal(err)
		}
	}
	expectContent(t, url, content)
}
