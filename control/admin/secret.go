package admin

import (
	"context"
	"crypto/rand"
	"log/slog"
	"strings"
	"sync/atomic"
	"time"

	"ursula/core/base/backoff"
	"ursula/core/base/textfile"
)

// RecordKey names the metadata entry that holds the secret.
const RecordKey = "cluster/admin-secret"

// secretFile is where the operator finds the secret.
const secretFile = "admin-secret"

// secretPause is the time between two attempts to learn the secret.
const secretPause = time.Second

// Directory keeps small files. Load returns nil for a file that is not there.
type Directory interface {
	Load(name string) ([]byte, error)
	Save(name string, content []byte) error
}

// Record is the replicated value that holds the secret. Update replaces it with the result of
// change, unless that is nil, and retries after a conflict.
type Record interface {
	Update(ctx context.Context, change func(value []byte) ([]byte, error)) error
}

// Secret is the admin secret, which authorizes changes to the cluster. Each member keeps a copy in
// its data directory for the operator.
type Secret struct {
	directory Directory
	log       *slog.Logger

	value atomic.Pointer[string] // nil until it is known
	saved chan struct{}          // closed when the directory has the shared one
}

// OpenSecret loads the secret that an earlier process saved, so that it is available without a
// quorum.
func OpenSecret(d Directory, log *slog.Logger) (*Secret, error) {
	s := &Secret{directory: d, log: log, saved: make(chan struct{})}
	content, err := d.Load(secretFile)
	content, _ = textfile.Decode(content) // Learn replaces a damaged file
	if kept := strings.TrimSpace(string(content)); kept != "" {
		s.value.Store(&kept)
	}
	return s, err
}

// Get returns "" while the secret is not known.
func (s *Secret) Get() string {
	if value := s.value.Load(); value != nil {
		return *value
	}
	return ""
}

// Learn fetches the cluster's secret, retrying until it succeeds or ctx ends. The first node that
// asks generates it.
func (s *Secret) Learn(ctx context.Context, r Record) {
	for {
		err := s.learn(ctx, r)
		if err == nil || ctx.Err() != nil {
			return
		}
		s.log.Warn("cluster: cannot learn the admin secret yet", "error", err)
		if backoff.Sleep(ctx, secretPause) != nil {
			return
		}
	}
}

func (s *Secret) learn(ctx context.Context, r Record) error {
	var shared string
	err := r.Update(ctx, func(value []byte) ([]byte, error) {
		shared = string(value)
		if shared != "" {
			return nil, nil
		}
		shared = rand.Text()
		return []byte(shared), nil
	})
	if err != nil {
		return err
	}
	if shared != s.Get() {
		if err := s.directory.Save(secretFile, []byte(shared+"\n")); err != nil {
			return err
		}
		s.value.Store(&shared)
	}
	close(s.saved)
	return nil
}

// Await returns once the data directory has the secret.
func (s *Secret) Await(ctx context.Context) error {
	select {
	case <-s.saved:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}
