package client

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"slices"
	"testing"
	"time"
)

// refusalCase is a row of the table that all clients are tested against.
type refusalCase struct {
	Status    int
	Code      string
	Retryable bool
	RetriedBy []string
}

// awaited reports whether this client retries the answer although others do not.
func (c refusalCase) awaited() bool { return slices.Contains(c.RetriedBy, "go/append") }

func (c refusalCase) endsCalls() bool { return !c.Retryable && !c.awaited() }

func refusalTable(t *testing.T) []refusalCase {
	var table struct{ Answers []refusalCase }
	text, err := os.ReadFile("../../integration/contract/scenarios.json")
	if err == nil {
		err = json.Unmarshal(text, &table)
	}
	if err != nil || len(table.Answers) == 0 {
		t.Fatalf("the table has %d answers: %v", len(table.Answers), err)
	}
	return table.Answers
}

func (c refusalCase) ServeHTTP(w http.ResponseWriter, _ *http.Request) {
	kind, body := "text/html", "<h1>Sorry</h1>"
	if c.Code != "" {
		kind, body = "application/problem+json", fmt.Sprintf(`{"type":"urn:ursula:problem:%s","code":%[1]q,"status":%d}`, c.Code, c.Status)
	}
	w.Header().Set("Content-Type", kind)
	w.WriteHeader(c.Status)
	_, _ = w.Write([]byte(body))
}

// checkCase requires that calls make one attempt if the case ends them, and otherwise all three,
// with the cause for the hook.
func checkCase(t *testing.T, c refusalCase, url string, transport http.RoundTripper) {
	t.Helper()
	for name, call := range map[string]func(*Stream) error{
		"create": func(s *Stream) error { _, _, err := s.Create(t.Context(), CreateOptions{}); return err },
		"append": func(s *Stream) error {
			_, err := s.Producer("p", 0, "text/plain").Append(t.Context(), []byte("a"))
			return err
		},
	} {
		var causes []error
		s, err := Open(url, Options{HTTP: &http.Client{Transport: transport}, Retry: Retry{Attempts: 3, OnFailure: func(err error) { causes = append(causes, err) }}})
		if err != nil {
			t.Fatal(err)
		}
		retries := 0
		s.pause = func(context.Context, time.Duration) error { retries++; return nil }
		err = call(s)
		ends := c.endsCalls()
		if err == nil || ends && retries+len(causes) > 0 || !ends && (retries != 2 || len(causes) != 1) {
			t.Errorf("%v, %s: %v after %d retries, and the hook got %v", c, name, err, retries, causes)
		}
		for _, err := range append(causes, err) {
			if refused, ok := errors.AsType[*Error](err); ok != (c.Status != 0) || ok && (refused.Status != c.Status || refused.Code != c.Code) {
				t.Errorf("%v, %s: got %v", c, name, err)
			}
		}
	}
}

func TestOnlyTheNonRetryableAnswersOfTheTableEndACall(t *testing.T) {
	for _, c := range refusalTable(t) {
		server := httptest.NewServer(c)
		checkCase(t, c, server.URL, server.Client().Transport)
		server.Close()
	}
}

func TestTransportFailuresAreRetriedAndReported(t *testing.T) {
	for _, name := range []string{"connection-refused", "connection-reset", "body-cut", "untrusted-certificate", "timeout"} {
		transport := &http.Transport{DisableKeepAlives: true}
		server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			switch name {
			case "timeout":
				// The server notices that the client has left only after it has read the body.
				_, _ = new(bytes.Buffer).ReadFrom(r.Body)
				<-r.Context().Done()
			case "body-cut":
				w.Header().Set(headerNext, "1")
				w.Header().Set(headerProducerSeq, "0")
				w.Header().Set("Content-Length", "10")
				w.(http.Flusher).Flush()
			}
			panic(http.ErrAbortHandler)
		}))
		server.Config.ErrorLog = slog.NewLogLogger(slog.DiscardHandler, slog.LevelError)
		switch name {
		case "untrusted-certificate":
			server.StartTLS()
		case "connection-refused":
			server.Start()
			server.Close()
		case "timeout":
			transport.ResponseHeaderTimeout = time.Millisecond
			fallthrough
		case "connection-reset", "body-cut":
			server.Start()
		}
		t.Run(name, func(t *testing.T) { checkCase(t, refusalCase{Retryable: true}, server.URL, transport) })
		server.Close()
	}
}

func TestUnlimitedAttemptsOutlastOnlyTheAwaitedRefusals(t *testing.T) {
	for _, c := range refusalTable(t) {
		f := &fake{mediaType: "text/plain", refuse: []http.Handler{refusalCase{Status: 503}, c, c, c}}
		s := serve(t, f)
		var causes []error
		s.retry.Attempts, s.retry.OnFailure = -1, func(err error) { causes = append(causes, err) }
		_, err := s.Producer("p", 0, "text/plain").Append(t.Context(), []byte("a"))
		if ends := c.endsCalls(); (err != nil) != ends || (f.stored() == "") != ends {
			t.Errorf("%v: %v, stored %q", c, err, f.stored())
		}
		if c.awaited() && (len(causes) != 2 || !isBucketFull(causes[1])) || !c.awaited() && len(causes) != 1 {
			t.Errorf("%v: the hook got %v", c, causes)
		}
	}
}
