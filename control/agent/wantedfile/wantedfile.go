// Package wantedfile tells a node which nodes its cluster should have. The agent writes their ids
// to the data directory, and the node follows that file. Unlike a setting, the file changes without
// a restart.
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
}

// Write records the ids in a data directory, unless it has them already.
func Write(files vfs.FS, dir string, ids []string) error {
	text, err := json.Marshal(content{ids})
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
			var c content
			text, err := vfs.ReadFile(files, filepath.Join(dir, name), maxFile)
			// The agent rewrites a damaged file.
			if errors.Is(err, fs.ErrNotExist) || err == nil && json.Unmarshal(text, &c) == nil {
				last.Store(&c)
			}
			if backoff.Sleep(ctx, period) != nil {
				return
			}
		}
	}()
	return func() []string { return last.Load().Nodes }
}
