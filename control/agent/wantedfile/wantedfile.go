// Package wantedfile tells a node which nodes its cluster should have. The agent writes their ids
// to the data directory, and the node follows that file. Unlike a setting, the file changes without
// a restart. The file also says whether the agent runs the node with certificates.
package wantedfile

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io/fs"
	"path/filepath"
	"sync/atomic"
	"time"

	"ursula/core/base/backoff"
	"ursula/core/storage/vfs"
)

const (
	name    = "wanted.json"
	maxFile = 1 << 20     // bytes
	period  = time.Second // time between reads
)

type content struct {
	Nodes []string `json:"nodes"`
	TLS   bool     `json:"tls,omitempty"`
}

func read(files vfs.FS, dir string) (c content, err error) {
	text, err := vfs.ReadFile(files, filepath.Join(dir, name), maxFile)
	if err == nil {
		err = json.Unmarshal(text, &c)
	}
	return c, err
}

// WithoutTLS reports whether an agent manages the node of a data directory, and has given it no
// certificates.
func WithoutTLS(files vfs.FS, dir string) bool {
	c, err := read(files, dir)
	return err == nil && !c.TLS
}

// Write records the ids in a data directory, and whether its node has certificates, unless the file
// says so already.
func Write(files vfs.FS, dir string, ids []string, tls bool) error {
	text, err := json.Marshal(content{ids, tls})
	if err != nil {
		return err
	}
	path := filepath.Join(dir, name)
	if old, err := vfs.ReadFile(files, path, maxFile); err == nil && bytes.Equal(old, text) {
		return nil
	}
	return vfs.ReplaceFile(files, path, text)
}

// Follow reads the file until ctx ends. The returned function does not block, and gives the ids
// that were last read. There are none without a file.
func Follow(ctx context.Context, files vfs.FS, dir string) func() []string {
	var last atomic.Pointer[content]
	last.Store(new(content))
	go func() {
		for {
			// The agent rewrites a damaged file.
			if c, err := read(files, dir); err == nil || errors.Is(err, fs.ErrNotExist) {
				last.Store(&c)
			}
			if backoff.Sleep(ctx, period) != nil {
				return
			}
		}
	}()
	return func() []string { return last.Load().Nodes }
}
