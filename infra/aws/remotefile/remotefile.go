// Package remotefile keeps local copies of AWS Secrets Manager secrets and S3 objects, for
// containers and functions, where files are hard to provide.
//
// A copy is replaced as a whole. When the original cannot be read or fails its check, the last good
// copy stays. The package does not know what the files mean.
package remotefile

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"ursula/core/storage/vfs"
	"ursula/infra/aws/s3"
	"ursula/infra/aws/secrets"
)

// What the names of remote files begin with: secret:NAME, secret:ARN and s3://BUCKET/KEY.
const (
	secretPrefix = "secret:"
	objectPrefix = "s3://"
)

// period is the time between two polls of an original. The reads of a revoked token must end within
// 10 s: Keep adds up to 1 s, reloading the copy 2 s, and checking the open reads 2 s.
const period = 4 * time.Second

// timeout bounds one read of an original, so that the next poll replaces a connection that has died
// silently.
const timeout = 5 * time.Second

// maxFailures is the number of failed reads in a row after which an original counts as unusable.
const maxFailures = 3

const maxFile = 1 << 20 // bytes

// Copies are the files that a program uses. Their methods must not be called concurrently, except
// Unusable after the last Path.
type Copies struct {
	dir    string
	access s3.Options
	copies map[string]*copied // by the names of the originals
	checks []check
}

type copied struct {
	path string
	read func(context.Context) ([]byte, error) // nil before the first time
	// polled is the time of the last poll by the wall clock, which goes on while a process is
	// suspended.
	polled time.Time

	failures int // reads of the original that failed in a row
	unusable atomic.Bool
}

func (c *copied) due() bool {
	age := time.Now().Round(0).Sub(c.polled)
	return age < 0 || age >= period
}

// New returns an empty set of copies in dir, which Fetch creates if needed. access configures S3
// and the region of secrets; its Bucket is ignored.
func New(dir string, access s3.Options) *Copies {
	return &Copies{dir: dir, access: access, copies: map[string]*copied{}}
}

// IsRemote reports whether name is that of a secret or an object.
func IsRemote(name string) bool {
	return strings.HasPrefix(name, secretPrefix) || strings.HasPrefix(name, objectPrefix)
}

// Explain adds the names of the originals to an error that mentions their copies.
func (c *Copies) Explain(err error) error {
	for name, copied := range c.copies {
		if err != nil && strings.Contains(err.Error(), copied.path) {
			err = fmt.Errorf("%w (%s is the copy of %s)", err, copied.path, name)
		}
	}
	return err
}

// Path returns where the copy of a remote file will be, and any other name as it is.
func (c *Copies) Path(name string) string {
	if !IsRemote(name) {
		return name
	}
	sum := sha256.Sum256([]byte(name))
	path := filepath.Join(c.dir, hex.EncodeToString(sum[:8]))
	c.copies[name] = &copied{path: path}
	return path
}

// Fetch brings the copies up to date. The error says which originals cannot be read or are invalid.
func (c *Copies) Fetch(ctx context.Context) error {
	if len(c.copies) == 0 {
		return nil
	}
	return errors.Join(vfs.MkdirAll(c.dir, 0o700), c.fetch(ctx, func(*copied) bool { return true }))
}

// Complete reports whether there is a copy of each file, which may be old.
func (c *Copies) Complete() bool {
	for _, copied := range c.copies {
		if _, err := os.Stat(copied.path); err != nil {
			return false
		}
	}
	return true
}

// Unusable returns the sorted names of the originals that are invalid or stay unreadable. A program
// without copies could not start. It does not block.
func (c *Copies) Unusable() []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(c.copies)), func(name string) bool { return !c.copies[name].unusable.Load() })
}

// Keep calls Refresh every second until ctx ends.
func (c *Copies) Keep(ctx context.Context, log *slog.Logger) {
	tick := time.NewTicker(time.Second)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
			c.Refresh(ctx, log)
		case <-ctx.Done():
			return
		}
	}
}

// Refresh updates the copies that are due for a poll.
func (c *Copies) Refresh(ctx context.Context, log *slog.Logger) {
	if err := c.fetch(ctx, (*copied).due); err != nil && ctx.Err() == nil {
		log.Warn("remote files cannot be read, going on with their last copies", "error", err)
	}
}

// fetch brings some copies up to date, all at the same time. A slow original delays only those that
// are checked with it.
func (c *Copies) fetch(ctx context.Context, which func(*copied) bool) error {
	sets := c.sets()
	problems := make([]error, len(sets))
	var all sync.WaitGroup
	for i, names := range sets {
		if which(c.copies[names[0]]) {
			all.Go(func() { problems[i] = c.replace(ctx, names) })
		}
	}
	all.Wait()
	return errors.Join(problems...)
}

// replace brings a set of copies up to date, unless that would replace valid ones by invalid ones.
func (c *Copies) replace(ctx context.Context, names []string) error {
	paths, problems := make([]string, len(names)), make([]error, len(names))
	var all sync.WaitGroup
	for i, name := range names {
		all.Go(func() { paths[i], problems[i] = c.download(ctx, name, c.copies[name]) })
	}
	all.Wait()
	drafts := map[string]string{} // by the paths of the copies
	for i, name := range names {
		if paths[i] != "" {
			drafts[c.copies[name].path] = paths[i]
		}
	}
	invalid := c.validate(drafts)
	for i, name := range names {
		to, refused := c.copies[name], paths[i] != "" && invalid != nil
		if refused {
			problems[i] = errors.Join(fmt.Errorf("its new content is invalid: %w", invalid), os.Remove(paths[i]))
		} else if paths[i] != "" {
			problems[i] = vfs.Publish(vfs.OS{}, paths[i], to.path)
		}
		if problems[i] == nil {
			to.failures = 0
		} else {
			to.failures++
			problems[i] = fmt.Errorf("%s: %w", name, problems[i])
		}
		to.unusable.Store(refused || to.failures >= maxFailures)
	}
	return errors.Join(problems...)
}

// download writes an original beside its copy and returns the path, or "" if the two are equal.
func (c *Copies) download(ctx context.Context, name string, to *copied) (draft string, err error) {
	to.polled = time.Now().Round(0)
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	if to.read == nil {
		read, err := c.open(ctx, name)
		if err != nil {
			return "", err
		}
		to.read = read
	}
	text, err := to.read(ctx)
	if err != nil {
		return "", err
	}
	if old, err := os.ReadFile(to.path); err == nil && bytes.Equal(old, text) {
		return "", nil
	}
	draft = to.path + ".new"
	if err := vfs.ReplaceFile(vfs.OS{}, draft, text); err != nil {
		return "", err
	}
	return draft, nil
}

// open returns a function that reads an original.
func (c *Copies) open(ctx context.Context, name string) (func(context.Context) ([]byte, error), error) {
	if secret, ok := strings.CutPrefix(name, secretPrefix); ok {
		s, err := secrets.Open(ctx, secret, c.access.Region)
		return func(ctx context.Context) ([]byte, error) {
			text, _, err := s.Read(ctx)
			return text, err
		}, err
	}
	options := c.access
	var key string
	options.Bucket, key, _ = strings.Cut(strings.TrimPrefix(name, objectPrefix), "/")
	b, err := s3.Open(ctx, options)
	return func(ctx context.Context) ([]byte, error) { return b.ReadForeign(ctx, key, maxFile) }, err
}
