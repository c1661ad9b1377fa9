package s3_test

import (
	"context"
	"errors"
	"io"
	"net/http"
	"os"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/objstore"
	"ursula/infra/aws/s3"
)

// calls are all requests that a bucket can send.
func calls(content []byte) map[string]func(context.Context, *s3.Store) error {
	return map[string]func(context.Context, *s3.Store) error{
		"put":    func(ctx context.Context, b *s3.Store) error { return b.Put(ctx, "a.x", content) },
		"delete": func(ctx context.Context, b *s3.Store) error { return b.Delete(ctx, "a.x") },
		"create": func(ctx context.Context, b *s3.Store) error {
			_, err := b.Create(ctx, "a.x", content)
			return err
		},
		"replace": func(ctx context.Context, b *s3.Store) error {
			_, err := b.Replace(ctx, "a.x", "v", content)
			return err
		},
		"get": func(ctx context.Context, b *s3.Store) error {
			_, err := b.Get(ctx, "a.x", make([]byte, 10), 0)
			return err
		},
		"stat": func(ctx context.Context, b *s3.Store) error {
			_, err := b.Stat(ctx, "a.x")
			return err
		},
		"read": func(ctx context.Context, b *s3.Store) error {
			_, _, err := b.Read(ctx, "a.x", 1<<20)
			return err
		},
		"list": func(ctx context.Context, b *s3.Store) error {
			for _, err := range b.List(ctx, "") {
				return err
			}
			return nil
		},
	}
}

// TestASilentStoreIsGivenUp has a store that takes requests and never answers.
func TestASilentStoreIsGivenUp(t *testing.T) {
	setCredentials(t)
	for name, call := range calls(make([]byte, 5<<20)) {
		synctest.Test(t, func(t *testing.T) {
			var requests atomic.Int32
			b := double(t, s3.Options{}, func(_ http.ResponseWriter, r *http.Request) {
				requests.Add(1)
				_, _ = io.Copy(io.Discard, r.Body)
				<-r.Context().Done()
			})
			err := call(t.Context(), b)
			if !errors.Is(err, objstore.ErrUnavailable) || !errors.Is(err, os.ErrDeadlineExceeded) || requests.Load() != 1 {
				t.Errorf("%s: %v after %d requests", name, err, requests.Load())
			}
			ctx, cancel := context.WithTimeout(t.Context(), idle/2)
			defer cancel()
			if err := call(ctx, b); !errors.Is(err, context.DeadlineExceeded) || errors.Is(err, objstore.ErrUnavailable) {
				t.Errorf("%s with a deadline: %v", name, err)
			}
		})
	}
}

// TestSlowButSteady moves an object in both directions for much longer than anything may
// be idle.
func TestSlowButSteady(t *testing.T) {
	setCredentials(t)
	synctest.Test(t, func(t *testing.T) {
		var stored atomic.Int64
		b := double(t, s3.Options{}, func(w http.ResponseWriter, r *http.Request) {
			piece := make([]byte, 100_000)
			if r.Method == http.MethodGet {
				w.Header().Set("Content-Length", "1000000")
			}
			for range 10 {
				time.Sleep(idle * 6 / 10)
				if r.Method == http.MethodGet {
					_, _ = w.Write(piece)
					_ = http.NewResponseController(w).Flush()
					continue
				}
				n, _ := io.ReadFull(r.Body, piece)
				stored.Add(int64(n))
			}
		})
		if err := b.Put(t.Context(), "a.x", make([]byte, 1_000_000)); err != nil || stored.Load() != 1_000_000 {
			t.Errorf("Put = %v; %d bytes arrived", err, stored.Load())
		}
		if n, err := b.Get(t.Context(), "a.x", make([]byte, 1_000_000), 0); err != nil || n != 1_000_000 {
			t.Errorf("Get = %d, %v", n, err)
		}
	})
}
