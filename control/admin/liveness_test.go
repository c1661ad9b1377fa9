package admin

import (
	"context"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/base/backoff"
)

// slowNodes answers a step after ten minutes, and a probe at once. The host "hung" answers nothing.
type slowNodes struct{}

func (slowNodes) RoundTrip(r *http.Request) (*http.Response, error) {
	var delay time.Duration
	if r.URL.Host == "hung" {
		delay = time.Hour
	} else if !strings.HasSuffix(r.URL.Path, "healthz") {
		delay = 10 * time.Minute
	}
	if backoff.Sleep(r.Context(), delay) != nil {
		return nil, context.Cause(r.Context())
	}
	w := httptest.NewRecorder()
	_, _ = w.WriteString(`{"groups": 2}`)
	return w.Result(), nil
}

func TestARepairLeavesAHungNodeAndWaitsForABusyOne(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, err := NewClient("", "http://hung", "http://busy")
		if err != nil {
			t.Fatal(err)
		}
		c.http = &http.Client{Transport: slowNodes{}}
		began := time.Now()
		d, err := c.Repair().Describe(t.Context())
		if took := time.Since(began); err != nil || d.Groups != 2 || took > 11*time.Minute {
			t.Errorf("got %d groups and %v after %v, want the second node's answer within 11 minutes", d.Groups, err, took)
		}
	})
}
