package harness

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"testing"
	"time"
)

// Timeout limits every wait for something that must happen. It is far more than a busy machine
// needs.
const Timeout = 3 * time.Minute

// Poll calls check until it returns nil. If ctx is done first, it returns the last error. The
// pauses grow with the time waited, so short waits end promptly and long ones cost little CPU.
func Poll(ctx context.Context, check func(context.Context) error) error {
	for began := time.Now(); ; {
		err := check(ctx)
		if err == nil {
			return nil
		}
		if !Sleep(ctx, min(2*time.Millisecond+time.Since(began)/8, 50*time.Millisecond)) {
			return errors.Join(err, context.Cause(ctx))
		}
	}
}

// Await is Poll that fails the test after Timeout.
func Await(t testing.TB, check func(context.Context) error) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), Timeout)
	defer cancel()
	if err := Poll(ctx, check); err != nil {
		t.Fatalf("after %v: %v", Timeout, err)
	}
}

// Until is Await for a condition, which what describes.
func Until(t testing.TB, what string, holds func() bool) {
	t.Helper()
	Await(t, func(context.Context) error {
		if !holds() {
			return errors.New("still waiting until " + what)
		}
		return nil
	})
}

// Sleep waits for a duration, and returns false if ctx is done first.
func Sleep(ctx context.Context, d time.Duration) bool {
	if d > 0 {
		select {
		case <-time.After(d):
		case <-ctx.Done():
		}
	}
	return ctx.Err() == nil
}

// Get returns the body of a response. Any status but 200 is an error. A nil client is the default
// one.
func Get(ctx context.Context, client *http.Client, url string) ([]byte, error) {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return nil, err
	}
	response, err := cmp.Or(client, http.DefaultClient).Do(request)
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	if response.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("%s answers %s: %.200s", url, response.Status, body)
	}
	return body, err
}
