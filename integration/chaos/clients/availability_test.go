package clients

import (
	"context"
	"io"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"ursula/integration/lib/wire"
)

// refuser answers each request with 503 and its text.
type refuser string

func (r refuser) RoundTrip(*http.Request) (*http.Response, error) {
	return &http.Response{StatusCode: http.StatusServiceUnavailable, Body: io.NopCloser(strings.NewReader(string(r)))}, nil
}

func TestAHindranceExcusesOnlyItsOwnRequests(t *testing.T) {
	const full, other = "hot byte budget is exhausted", "no leader"
	fork := wire.ForkOf("source", "", 0)
	for _, row := range []struct {
		method, target string
		fields         []wire.Field
		refusal        refuser
		hindrance      Hindrance
		lasts          time.Duration // duration of the hindrance, from the request on
		report         string        // a part of it; "" if the failure is excused
	}{
		{"PUT", "s", fork, other, SlowReads, time.Second, ""},
		{"PUT", "__ds/retention/s?offset=0", nil, other, SlowReads, time.Second, ""},
		{"GET", "s?record=1", nil, other, SlowReads, time.Second, ""},
		{"POST", "s", nil, full, LateFlushes, time.Second, ""},

		{"PUT", "s", fork, other, SlowReads, 0, "Stream-Forked-From:[/v1/stream/source]"},
		{"PUT", "s", fork, other, LateFlushes, time.Second, "Stream-Forked-From"},
		{"PUT", "s", nil, other, SlowReads, time.Second, "PUT /v1/stream/s"},
		{"GET", "s?offset=-1&max_bytes=5", nil, other, SlowReads, time.Second, "offset=-1"},
		{"GET", "__ds/snapshot/s", nil, other, SlowReads, time.Second, "snapshot"},
		{"POST", "s", nil, full, SlowReads, time.Second, full},
		{"POST", "s", nil, full, LateFlushes, 0, full},
	} {
		synctest.Test(t, func(t *testing.T) {
			c := NewWith(Options{Nodes: []*wire.Client{wire.Over("http://node", row.refusal)}, Uses: func(string) bool { return false }})
			c.Healthy(true)
			time.Sleep(recovery)
			c.Hindered(row.hindrance, time.Now().Add(row.lasts))
			_, _ = c.last.call(t.Context(), 1, "a request", func(ctx context.Context, node *wire.Client) (wire.Reply, error) {
				return node.Do(ctx, row.method, row.target, nil, row.fields...)
			})
			_, violations := c.History()
			if got := strings.Join(violations, "\n"); (got == "") != (row.report == "") || !strings.Contains(got, row.report) {
				t.Errorf("%+v: the report is %q", row, got)
			}
		})
	}
}
