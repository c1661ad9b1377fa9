package admin

import (
	"io"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/base/backoff"
)

// largeGroup is a node that needs a minute to hash its replica.
type largeGroup struct{}

func (largeGroup) RoundTrip(r *http.Request) (*http.Response, error) {
	if err := backoff.Sleep(r.Context(), time.Minute); err != nil {
		return nil, err
	}
	return &http.Response{StatusCode: http.StatusOK, Body: io.NopCloser(strings.NewReader(`{"sha256":"a"}`)), Request: r}, nil
}

func TestADigestMayTakeLongerThanOtherRequests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, err := NewClient("", "http://127.0.0.1:4438")
		if err != nil {
			t.Fatal(err)
		}
		c.http.Transport = largeGroup{}
		if d, err := c.Digest(t.Context(), 0, 0, 0); err != nil || d.SHA256 != "a" {
			t.Errorf("%+v, %v", d, err)
		}
	})
}
