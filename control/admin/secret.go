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

// RecordKey names the record of the cluster that holds the secret.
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

// Record is the replicated value that holds the secret. Update replaces it by what
// change returns, again when another node was faster; nil leaves it as it is.
type Record interface {
	Update(ctx context.Context, change func(value []byte) ([]byte, error)) error
}

// Secret is what changes of the cluster require. All members share it, and each has it
// in its data directory, where the operator finds it.
type Secret struct {
	directory Directory
	log       *slog.Logger

	value atomic.Pointer[string] // nil until it is known
	saved chan struct{}          // closed when the directory has the shared one
}

// OpenSecret begins with the secret of an earlier start, which serves while no majority
// answers.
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

// Learn asks the cluster for its secret until there is an answer. The first node that
// asks makes it.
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
		if shared = string(value); shared != "" {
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
