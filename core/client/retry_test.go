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
	"testing"
	"time"
)

// refusalCase is a row of the table that all clients are tested against.
type refusalCase struct {
	Name, Code string
	Status     int
	Lasting    bool
	Awaited    bool
}

func refusalTable(t *testing.T) (table struct{ Answers, Transport []refusalCase }) {
	text, err := os.ReadFile("../../integration/client/testdata/refusals.json")
	if err == nil {
		err = json.Unmarshal(text, &table)
	}
	if err != nil || len(table.Answers) == 0 || len(table.Transport) == 0 {
		t.Fatalf("the table has %d answers and %d transport failures: %v", len(table.Answers), len(table.Transport), err)
	}
	return table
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

// checkCase requires that calls make one attempt if the case is lasting and not awaited, and
// otherwise all three, with the cause for the hook.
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
		ends := c.Lasting && !c.Awaited
		if err == nil || ends && retries+len(causes) > 0 || !ends && (retries != 2 || len(causes) != 1) {
			t.Errorf("%s, %s: %v after %d retries, and the hook got %v", c.Name, name, err, retries, causes)
		}
		for _, err := range append(causes, err) {
			if refused, ok := errors.AsType[*Error](err); ok != (c.Status != 0) || ok && (refused.Status != c.Status || refused.Code != c.Code) {
				t.Errorf("%s, %s: got %v", c.Name, name, err)
			}
		}
	}
}

func TestOnlyTheLastingAnswersOfTheTableEndACall(t *testing.T) {
	for _, c := range refusalTable(t).Answers {
		server := httptest.NewServer(c)
		checkCase(t, c, server.URL, server.Client().Transport)
		server.Close()
	}
}

func TestTheTransportFailuresOfTheTableAreRetried(t *testing.T) {
	for _, c := range refusalTable(t).Transport {
		transport := &http.Transport{DisableKeepAlives: true}
		server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			switch c.Name {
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
		switch c.Name {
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
		default:
			t.Fatalf("no server for %s", c.Name)
		}
		checkCase(t, c, server.URL, transport)
		server.Close()
	}
}

func TestUnlimitedAttemptsOutlastOnlyTheAwaitedRefusals(t *testing.T) {
	for _, c := range refusalTable(t).Answers {
		f := &fake{mediaType: "text/plain", refuse: []http.Handler{refusalCase{Status: 503}, c, c, c}}
		s := serve(t, f)
		var causes []error
		s.retry.Attempts, s.retry.OnFailure = -1, func(err error) { causes = append(causes, err) }
		_, err := s.Producer("p", 0, "text/plain").Append(t.Context(), []byte("a"))
		if ends := c.Lasting && !c.Awaited; (err != nil) != ends || (f.stored() == "") != ends {
			t.Errorf("%s: %v, stored %q", c.Name, err, f.stored())
		}
		if c.Awaited && (len(causes) != 2 || !isBucketFull(causes[1])) || !c.Awaited && len(causes) != 1 {
			t.Errorf("%s: the hook got %v", c.Name, causes)
		}
	}
}
