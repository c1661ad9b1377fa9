package client

import (
	"context"
	"errors"
	"fmt"
	"log"
	"log/slog"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// logTo sends the default logger's records to write for the rest of the test. Unlike the handlers
// of slog, it takes no lock.
func logTo(t *testing.T, write func(line string)) {
	logger, out, flags := slog.Default(), log.Writer(), log.Flags()
	t.Cleanup(func() {
		slog.SetDefault(logger)
		log.SetOutput(out)
		log.SetFlags(flags)
	})
	slog.SetDefault(slog.New(lineHandler{slog.DiscardHandler, write}))
}

type lineHandler struct {
	slog.Handler
	write func(string)
}

func (lineHandler) Enabled(context.Context, slog.Level) bool { return true }

func (h lineHandler) Handle(_ context.Context, r slog.Record) error {
	line := r.Message
	for a := range r.Attrs {
		line += " " + a.String()
	}
	h.write(line + "\n")
	return nil
}

func unavailable(times int) *fake {
	return &fake{mediaType: "text/plain", refuse: slices.Repeat([]http.Handler{refusalCase{Status: 503}}, times)}
}

func over(h http.Handler) Options { return Options{HTTP: &http.Client{Transport: direct{h}}} }

func TestAProgramCanLogToAStream(t *testing.T) {
	for _, locked := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			f := unavailable(3)
			s, _ := Open("http://127.0.0.1/log", over(f))
			p, lock := s.Producer("p", 0, "text/plain"), make(chan struct{}, 1)
			logTo(t, func(line string) {
				if locked {
					lock <- struct{}{}
					defer func() { <-lock }()
				}
				if _, err := p.Append(t.Context(), []byte(line)); err != nil {
					t.Error(err)
				}
			})
			for i := range 3 {
				slog.Info(fmt.Sprint("line ", i))
			}
			time.Sleep(time.Hour)
			if got := f.stored(); strings.Count(got, "line ") != 3 || strings.Count(got, "retrying") != 1 {
				t.Errorf("locked %t: stored %q", locked, got)
			}
		})
	}
}

func TestAWarningCausesNoOther(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var mu sync.Mutex
		var lines []string
		logTo(t, func(line string) {
			mu.Lock()
			lines = append(lines, line)
			endless := len(lines) > 20
			mu.Unlock()
			if !endless {
				b, _ := OpenBucket("http://127.0.0.1/v1/stream", BuiltIn, over(unavailable(8)))
				s, _ := b.Stream("log")
				_, _ = s.Producer("p", 0, "text/plain").Append(t.Context(), []byte(line))
			}
		})
		slog.Info("line")
		time.Sleep(time.Hour)
		mu.Lock()
		defer mu.Unlock()
		if len(lines) != 3 { // the line, the root and the retry
			t.Errorf("logged %q", lines)
		}
	})
}

func TestRetriesWithoutAHookWarnOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var logged string
		logTo(t, func(line string) { logged += line })
		s, _ := Open("http://127.0.0.1/s", Options{Retry: Retry{Attempts: -1}})
		attempts, cause := s.retries(), errors.New(`Get "https://me:SECRET@a.test/s?sig=SECRET": no route; Bearer SECRET`)
		fail := func(times, warnings int) {
			t.Helper()
			for range times {
				if err := attempts.failed(t.Context(), cause); err != nil {
					t.Fatal(err)
				}
			}
			synctest.Wait()
			if strings.Count(logged, "no route") != warnings || strings.Contains(logged, "SECRET") {
				t.Fatalf("want %d warnings without secrets: %s", warnings, logged)
			}
		}
		fail(1, 1)
		fail(4, 1)
		attempts = s.retries()
		fail(1, 1) // another call in the same minute
		time.Sleep(warnInterval)
		attempts.worked()
		fail(1, 1) // a live read's connection has broken
		fail(4, 2)
		cause = &Error{Status: 429, Code: codeBucketFull, Detail: "no route"}
		fail(4, 3)
		time.Sleep(warnInterval)
		s.retry.OnFailure = func(error) {}
		attempts.worked()
		fail(4, 3)
	})
}

func TestAServerThatEndsInARootGetsAWarning(t *testing.T) {
	for path, want := range map[string]int{
		"": 0, "/api": 0, "/v1": 0, "/v1/stream/proxy": 0, "/myv1/stream": 0,
		"/v1/stream": 2, "/v1/stream/": 2, "/api/v1/streams": 2, "/v1/buckets/docs/stream/": 2,
	} {
		warnings := 0
		o := Options{OnWarning: func(string) { warnings++ }}
		_, err := OpenBucket("http://127.0.0.1"+path, BuiltIn, o)
		_, other := OpenBuckets("http://127.0.0.1"+path, o)
		if err != nil || other != nil || warnings != want {
			t.Errorf("%q: %d warnings, errors %v and %v", path, warnings, err, other)
		}
	}
}
