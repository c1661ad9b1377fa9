package cdn

import (
	"fmt"
	"net/http"
	"strconv"
	"testing"

	"ursula/integration/lib/wire"
)

// tailTogether has clients read up to an open tail at once. None may wait for another's answer,
// which is outdated by the time that it comes.
func (s *site) tailTogether(t *testing.T) {
	stream := "open/" + t.Name()
	must(t, s.open.Create, stream, "text")
	target := fmt.Sprintf("%s%s?offset=-1&together=%d", wire.Root, stream, readers)
	// This request teaches the cache that it may not store the response.
	newClient(t, s.cache).get(t, target)
	for _, r := range s.together(t, target) {
		if string(r.Body) != "text" || !r.UpToDate() {
			t.Errorf("read %v", r)
		}
	}
}

// tail wants each append in the next answer of every kind that says that it ends at the tail.
func (s *site) tail(t *testing.T) {
	stream := "open/" + t.Name()
	through, reader := wire.New(s.cache), newClient(t, s.cache)
	// No cache may store this 404.
	if r := reader.get(t, wire.Root+stream); r.Status != http.StatusNotFound {
		t.Errorf("before its creation: %v", r)
	}
	must(t, s.open.Create, stream, "")
	events, err := through.Follow(t.Context(), stream, "-1")
	if err != nil {
		t.Fatal(err)
	}
	defer events.Close()
	text, live := "", ""
	for i := range 20 {
		text += strconv.Itoa(i)
		next := must(t, s.open.Append, stream, strconv.Itoa(i)).Next()
		for len(live) < len(text) {
			batch, err := events.Next()
			if err != nil {
				t.Fatalf("event after %q: %v", live, err)
			}
			live += string(batch.Data)
		}
		for _, target := range []string{wire.Root + stream, page(stream, "-1", 100)} {
			if r := reader.get(t, target); string(r.Body) != text || r.Next() != next || !r.UpToDate() {
				t.Errorf("%s: %v until %s, want %q until %s", target, r, r.Next(), text, next)
			}
		}
		if r := reader.get(t, page(stream, "-1", 1)); r.UpToDate() != (i == 0) {
			t.Errorf("the first byte of %d: up to date: %v", len(text), r.UpToDate())
		}
		if r, err := through.Head(t.Context(), stream); err != nil || r.Next() != next {
			t.Errorf("HEAD: %v until %s, want %s", err, r.Next(), next)
		}
		if r := reader.get(t, wire.Root+stream+"?offset=now"); r.Next() != next || len(r.Body) > 0 {
			t.Errorf("now: %v at %s, want %s", r, r.Next(), next)
		}
	}
}
