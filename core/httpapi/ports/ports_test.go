package ports

import (
	"bufio"
	"bytes"
	"context"
	"io"
	"log/slog"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestStopIsDelayedOnlyOnceReady(t *testing.T) {
	for ready, want := range map[bool]time.Duration{true: 12 * time.Second, false: 0} {
		synctest.Test(t, func(t *testing.T) {
			s := &State{Log: slog.New(slog.DiscardHandler)}
			s.ready.Store(ready)
			signaled, signal := context.WithCancel(t.Context())
			ctx, cancel := s.DelayStop(signaled, 12*time.Second)
			defer cancel()
			start := time.Now()
			signal()
			synctest.Wait()
			if why := s.Unready(); why != "it is stopping" {
				t.Errorf("ready %t: after the signal, unready is %q", ready, why)
			}
			<-ctx.Done()
			if got := time.Since(start); got != want {
				t.Errorf("ready %t: stopped after %s, want %s", ready, got, want)
			}
		})
	}
}

// TestAStartThatTakesLongSaysSo lets half an hour pass in which a start gets nowhere.
func TestAStartThatTakesLongSaysSo(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log bytes.Buffer
		s := State{Log: slog.New(slog.NewTextHandler(&log, nil))}
		ctx, cancel := context.WithCancel(t.Context())
		go s.LogStart(ctx)
		s.At("reading the journal")
		time.Sleep(15 * time.Second)
		s.At("waiting for a miracle")
		time.Sleep(30 * time.Minute)
		cancel()
		synctest.Wait()
		said := log.String()
		if first, _, _ := strings.Cut(said, "\n"); !strings.Contains(first, `step="reading the journal" elapsed=10s`) {
			t.Errorf("the first message is %q", first)
		}
		if times := strings.Count(said, `step="waiting for a miracle"`); times < 10 || times > 40 {
			t.Errorf("said %d times:\n%s", times, said)
		}
	})
}

// A refusal is a whole response by itself.
func TestTooManyConnections(t *testing.T) {
	in := bufio.NewReader(bytes.NewReader(tooManyConnections()))
	r, err := http.ReadResponse(in, nil)
	if err != nil {
		t.Fatal(err)
	}
	body, err := io.ReadAll(r.Body)
	if err != nil || r.StatusCode != http.StatusServiceUnavailable || r.Header.Get("Retry-After") == "" || !r.Close {
		t.Errorf("%+v, %v", r, err)
	}
	if !bytes.Contains(body, []byte(`"code":"too-many-connections"`)) {
		t.Errorf("body %s", body)
	}
	if _, err := in.ReadByte(); err != io.EOF {
		t.Error("more than one response")
	}
}
