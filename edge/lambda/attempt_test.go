package lambda

import (
	"context"
	"encoding/base64"
	"errors"
	"io"
	"log/slog"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"github.com/aws/aws-lambda-go/events"

	"ursula/core/base/backoff"
	"ursula/core/httpapi"
	"ursula/core/httpapi/access"
	"ursula/core/httpapi/problem"
	"ursula/core/store"
	"ursula/core/stream"
)

// faulty is an archive that sends a stream of two bytes one by one, and has a fault at one
// position.
type faulty struct {
	known
	at    uint64
	fault func(context.Context) error
}

func (f faulty) Read(ctx context.Context, _ stream.Name, r store.ReadRequest) (*store.Page, error) {
	return store.NewPage(ctx, stream.Info{Expiry: stream.Forever(), Closed: true, Tail: 2}, 0, store.Piece{}, f, r.Max)
}

func (f faulty) Fetch(ctx context.Context, from, _ uint64) (store.Piece, error) {
	if from == f.at {
		return store.Piece{}, f.fault(ctx)
	}
	return store.Piece{Parts: [][]byte{{'b'}}}, nil
}

func (faulty) Close() {}

func TestANodeAnswersWhatTheBucketCannotComplete(t *testing.T) {
	fails := func(context.Context) error { return errors.New("damaged") }
	hangs := func(ctx context.Context) error { return backoff.Sleep(ctx, time.Hour) }
	const slowNode = 20 * time.Second
	for name, c := range map[string]struct {
		archive faulty
		body    string
		takes   time.Duration
	}{
		"no fault":      {faulty{at: 2}, "bb", 0},
		"fails at once": {faulty{fault: fails}, "node", slowNode},
		"fails later":   {faulty{at: 1, fault: fails}, "node", slowNode},
		"hangs at once": {faulty{fault: hangs}, "node", archiveTimeout + slowNode},
		"hangs later":   {faulty{at: 1, fault: hangs}, "node", archiveTimeout + slowNode},
	} {
		synctest.Test(t, func(t *testing.T) {
			log, from, began := slog.New(slog.DiscardHandler), Reader{Archive: c.archive, Limited: true}, time.Now()
			o := httpapi.Options{Reader: from, Present: from, Access: access.AllowAll{}, Tails: Tails{}, Logger: log}
			o.Elsewhere = func(w http.ResponseWriter, r *http.Request) error {
				err := backoff.Sleep(r.Context(), slowNode)
				if err == nil {
					_, err = io.WriteString(w, "node")
				}
				return err
			}
			h := Handler{Balancer: httpapi.New(o), Log: log, Refusals: problem.NewTally(log)}
			got := h.serveBalancer(t.Context(), &events.ALBTargetGroupRequest{HTTPMethod: "GET", Path: "/v1/stream/s?max_bytes=9"})
			if got.StatusCode != http.StatusOK || got.Body != base64.StdEncoding.EncodeToString([]byte(c.body)) || time.Since(began) != c.takes {
				t.Errorf("%s: %+v after %v", name, got, time.Since(began))
			}
		})
	}
}
