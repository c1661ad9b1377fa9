package httpapi

import (
	"errors"
	"fmt"
	"io"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/httpapi/zerocopy"
	"ursula/core/store"
)

func TestRepeatedLargeReadsReturnTheSameBytes(t *testing.T) {
	var messages []string
	for i := range 3000 {
		messages = append(messages, fmt.Sprintf(`"%0999d"`, i))
	}
	want := "[" + strings.Join(messages, ",\n") + "]"
	eachVersion(t, func(t *testing.T, version int) {
		s := serveVersion(t, version, nil)
		for path, contentType := range map[string]string{"text": "text/plain", "json": "application/json"} {
			s.create(path, contentType, want)
			for read := range zerocopy.Copies + 3 {
				res := s.open("GET", path, "", "Accept-Encoding", "identity")
				got, err := io.ReadAll(res.Body)
				res.Body.Close()
				if err != nil || string(got) != want {
					t.Fatalf("%s, read %d: %d wrong bytes: %v", path, read, len(got), err)
				}
			}
		}
	})
}

func TestDrainingResponseIsEvictedOnlyIfStalled(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		mem := reservation{memory: newMemory("responses", 1<<20, time.Second, responseStall)}
		if err := mem.growTo(t.Context(), store.PieceBytes); err != nil {
			t.Fatal(err)
		}
		client := writeDeadline(func(time.Time) error { return nil })
		mem.markProgress(client)
		check := drainCheck(httptest.NewRecorder(), client, mem)
		drain := func(rate int) (err error) {
			for i := 0; i < 20 && err == nil; i++ {
				time.Sleep(time.Second)
				mem.memory.evictStalled(1)
				err = check(rate)
			}
			return err
		}
		if slow, stalled := drain(50<<10), drain(100); slow != nil || !errors.Is(stalled, errEvicted) {
			t.Errorf("slow: %v; stalled: %v", slow, stalled)
		}
	})
}

func TestDrainingResponseNoticesRevocation(t *testing.T) {
	w := &revocable{ResponseWriter: httptest.NewRecorder(), warned: true}
	w.revoke()
	if err := drainCheck(w, nil, reservation{})(0); !errors.Is(err, errRevoked) {
		t.Errorf("got %v", err)
	}
}
