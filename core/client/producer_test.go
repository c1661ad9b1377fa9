package client

import (
	"context"
	"errors"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"
	"unicode"
)

func TestProducerStoresOnceThroughLostAnswers(t *testing.T) {
	f := &fake{mediaType: "text/plain"}
	f.cut = func(n int) int { // every append is stored, and two of three answers are lost
		if n%3 == 2 {
			return -1
		}
		return 0
	}
	p := serve(t, f).Producer("p", 0, "text/plain")
	for _, word := range []string{"a", "b", "c", "d"} {
		if _, err := p.Append(t.Context(), []byte(word)); err != nil {
			t.Fatal(err)
		}
	}
	if f.stored() != "abcd" || f.sent() != 12 {
		t.Fatalf("stored %q after %d requests", f.stored(), f.sent())
	}
}

func TestProducerGoesOnAfterARefusal(t *testing.T) {
	tooLarge := http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusRequestEntityTooLarge) })
	f := &fake{mediaType: "text/plain", refuse: []http.Handler{tooLarge}}
	p := serve(t, f).Producer("p", 0, "text/plain")
	if _, err := p.Append(t.Context(), []byte("large")); err == nil {
		t.Fatal("no error")
	}
	if _, err := p.Append(t.Context(), []byte("b")); err != nil || f.stored() != "b" {
		t.Fatalf("%v, stored %q", err, f.stored())
	}
}

func TestProducerStopsAfterAnUnknownOutcome(t *testing.T) {
	f := &fake{mediaType: "text/plain", cut: func(int) int { return 0 }}
	p := serve(t, f).Producer("p", 0, "text/plain")
	if _, err := p.Append(t.Context(), []byte("a")); err == nil {
		t.Fatal("no error")
	}
	sent := f.sent()
	if _, err := p.Append(t.Context(), []byte("b")); err == nil || f.sent() != sent {
		t.Fatalf("%v after %d more requests", err, f.sent()-sent)
	}
}

func TestProducerAcknowledgesOnlyWhatIsStored(t *testing.T) {
	for _, refusal := range refusalTable(t) {
		if refusal.Retryable {
			continue
		}
		// Each letter of answers is one request: served, refused, expired, unavailable, or stored
		// and then lost (l) or answered by a proxy's page (p). Capital bodies must fail.
		for _, c := range []struct{ answers, bodies, stored string }{
			{"lr", "ABC", "a"},
			{"lr", "Aab", "ab"},
			{"lre", "ABab", "ab"},
			{"ur", "Abc", "bc"},
			{"urlr", "ABA", "b"},
			{"ursl", "Abc", "bc"},
			{"p", "AB", "a"},
			{"p", "Aab", "ab"},
		} {
			f := &fake{mediaType: "text/plain"}
			storing := func(answer http.Handler) http.Handler {
				return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
					f.append(httptest.NewRecorder(), r)
					answer.ServeHTTP(w, r)
				})
			}
			for _, letter := range c.answers {
				f.refuse = append(f.refuse, map[rune]http.Handler{
					'r': refusal,
					'e': refusalCase{Status: http.StatusUnauthorized},
					'u': refusalCase{Status: http.StatusServiceUnavailable},
					'l': storing(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) })),
					'p': storing(refusalCase{Status: http.StatusBadRequest}),
				}[letter])
			}
			s := serve(t, f)
			s.pause = func(context.Context, time.Duration) error {
				if c.answers[f.sent()-1] == 'r' { // the caller ends a wait for room
					return context.Canceled
				}
				return nil
			}
			p := s.Producer("p", 0, "text/plain")
			for _, letter := range c.bodies {
				_, err := p.Append(t.Context(), []byte{byte(unicode.ToLower(letter))})
				if (err != nil) != unicode.IsUpper(letter) {
					t.Errorf("%v, %v: append of %c: %v", refusal, c, letter, err)
				}
			}
			if f.stored() != c.stored {
				t.Errorf("%v, %v: stored %q", refusal, c, f.stored())
			}
		}
	}
}

func TestProducerTakesADuplicateForItsOwnAfterACertainRefusal(t *testing.T) {
	for _, refusal := range []refusalCase{{Status: 413}, {Status: 400, Code: "invalid-json"}} {
		f := &fake{mediaType: "text/plain", refuse: []http.Handler{refusal}, cut: func(n int) int { return 1 - n }}
		p := serve(t, f).Producer("p", 0, "text/plain")
		if _, err := p.Append(t.Context(), []byte("a")); err == nil {
			t.Fatal("no error")
		}
		if _, err := p.Append(t.Context(), []byte("b")); err != nil || f.stored() != "b" || f.sent() != 3 {
			t.Errorf("after %v: %v, stored %q in %d requests", refusal, err, f.stored(), f.sent())
		}
	}
}

func TestPlainAppendIsSentOnce(t *testing.T) {
	f := &fake{mediaType: "text/plain", cut: func(int) int { return 0 }}
	if _, err := serve(t, f).Append(t.Context(), strings.NewReader("a"), AppendOptions{}); err == nil {
		t.Fatal("no error")
	}
	if f.sent() != 1 {
		t.Fatalf("sent %d times", f.sent())
	}
	var refused *Error
	if _, err := serve(t, f).Append(t.Context(), strings.NewReader("a"), AppendOptions{}); errors.As(err, &refused) {
		t.Fatalf("a lost connection is no refusal: %v", err)
	}
}
