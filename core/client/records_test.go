package client

import (
	"errors"
	"io"
	"net/http"
	"slices"
	"testing"
)

// numbered answers a read by number with a page that is not the last.
func numbered(first, next, lines string) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set(headerRecordStart, first)
		w.Header().Set(headerRecordNext, next)
		w.Header().Set(headerNext, "o"+next)
		_, _ = io.WriteString(w, lines)
	}
}

// lastPage answers a read by offset.
func lastPage(messages string) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set(headerNext, "o9")
		w.Header().Set(headerUpToDate, "true")
		_, _ = io.WriteString(w, messages)
	}
}

func TestLastEndsAtTheTailOfOneStream(t *testing.T) {
	gone := http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusGone) })
	f := &fake{refuse: []http.Handler{
		numbered("1", "2", "\"replaced\"\n"), gone,
		numbered("4", "6", "4\n"), // a proxy has cut it
		numbered("4", "5", "4\n"), lastPage(`[5,"<6>",7]`),
	}}
	last, err := serve(t, f).Last(t.Context(), 3)
	if err != nil || string(last.Data) != `[5,"<6>",7]` || last.FirstRecord != 5 || last.Next != "o9" {
		t.Errorf("Last = %s from %d to %s, %v", last.Data, last.FirstRecord, last.Next, err)
	}
	want := []string{"GET tail_records=3", "GET offset=o2", "GET tail_records=3", "GET max_records=1&tail_records=3", "GET offset=o5"}
	if !slices.Equal(f.log(), want) {
		t.Errorf("the requests are %q, want %q", f.log(), want)
	}
}

func TestLastOfAnEmptyStreamHasNoMessages(t *testing.T) {
	last, err := serve(t, &fake{refuse: []http.Handler{numbered("0", "0", ""), lastPage("[]")}}).Last(t.Context(), 1)
	if err != nil || string(last.Data) != "[]" {
		t.Errorf("Last = %s, %v", last.Data, err)
	}
}

func TestPagesFromRefusesAServerThatIgnoresTheNumber(t *testing.T) {
	var got []error
	for _, err := range serve(t, &fake{refuse: []http.Handler{lastPage("[0,1]")}}).PagesFrom(t.Context(), 1) {
		got = append(got, err)
	}
	if len(got) != 1 || !errors.Is(got[0], ErrProtocol) {
		t.Errorf("the errors are %v, want ErrProtocol", got)
	}
}

func TestACreatingProducerDoesNotReviveItsStream(t *testing.T) {
	f := &fake{refuse: []http.Handler{nil, http.NotFoundHandler()}}
	p := serve(t, f).CreatingProducer("p", 0, CreateOptions{})
	if _, err := p.AppendJSON(t.Context(), []int{1}, "<a>"); err != nil || f.stored() != `[[1],"<a>"]` {
		t.Fatalf("AppendJSON has stored %s: %v", f.stored(), err)
	}
	if _, err := p.AppendJSON(t.Context(), make(chan int)); err == nil {
		t.Error("a channel was appended")
	}
	if _, err := p.AppendJSON(t.Context(), 2); !errors.Is(err, ErrNotFound) || f.sent() != 2 {
		t.Errorf("the error is %v after %q, want ErrNotFound after two appends", err, f.log())
	}
}

func TestACreatingProducerRefusesAClosedStream(t *testing.T) {
	f := &fake{refuse: []http.Handler{http.NotFoundHandler()}}
	_, err := serve(t, f).CreatingProducer("p", 0, CreateOptions{Closed: true}).AppendJSON(t.Context(), 1)
	if err == nil || f.sent() != 0 {
		t.Errorf("the error is %v after %q, want one before any request", err, f.log())
	}
}
