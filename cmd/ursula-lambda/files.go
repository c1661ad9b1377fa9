package main

import (
	"context"
	"encoding/json"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"time"

	"ursula/cmd/ursula/accesspolicy"
	"ursula/cmd/ursula/config"
	"ursula/infra/aws/remotefile"
	"ursula/infra/aws/s3"
)

// files are what the access policy depends on. Requests keep them up to date: nothing runs in the
// background of a function that is suspended.
type files struct {
	copies *remotefile.Copies
	policy *accesspolicy.Policy
	log    *slog.Logger

	mu sync.Mutex
}

// openFiles reads the files that c names, and makes c name the copies of remote ones.
func openFiles(ctx context.Context, c *config.Config, log *slog.Logger) (*files, error) {
	store := c.Cold.Store
	f := &files{log: log, copies: remotefile.New(filepath.Join(os.TempDir(), "ursula"), s3.Options{
		Endpoint: store.Endpoint, Region: store.Region, PathStyle: store.PathStyle,
	})}
	c.PlaceFiles(f.copies.Path)
	if err := f.copies.Fetch(ctx); err != nil {
		return nil, err
	}
	var err error
	f.policy, err = accesspolicy.Open(accesspolicy.Options{
		Access: c.Access, AdminSecret: func() string { return "" }, Now: time.Now, Log: log,
	})
	return f, f.copies.Explain(err)
}

// look reads files again that may have changed.
func (f *files) look(ctx context.Context) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.copies.Refresh(ctx, f.log)
	f.policy.Look()
}

// before returns a handler of events that looks at the files first.
func (f *files) before(handle func(context.Context, json.RawMessage) (any, error)) func(context.Context, json.RawMessage) (any, error) {
	return func(ctx context.Context, event json.RawMessage) (any, error) {
		f.look(ctx)
		return handle(ctx, event)
	}
}
