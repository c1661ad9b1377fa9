package blockcache

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"time"

	"ursula/core/storage/vfs"
)

// clearEvery bounds how long the cache keeps a copy. Other nodes delete objects without telling this one.
const clearEvery = 12 * time.Hour

// Clear forgets all copies and empties the file on disk.
func (c *Cache) Clear() error {
	if c.disk != nil {
		c.disk.writing.Lock() // no chunk is on its way into the file
		defer c.disk.writing.Unlock()
	}
	c.forgetAll()
	if c.disk == nil {
		return nil
	}
	if err := errors.Join(c.disk.file.Truncate(0), c.disk.file.Sync()); err != nil {
		c.count.diskFailures.Add(1)
		return fmt.Errorf("empty the block cache: %w", err)
	}
	return nil
}

func (c *Cache) forgetAll() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.drops++
	clear(c.sizes)
	for _, w := range c.windows {
		c.unlink(w)
	}
	if d := c.disk; d != nil {
		for _, s := range d.slots {
			d.drop(s)
		}
		d.made, d.free = 0, nil
	}
}

// ClearRegularly clears the cache twice a day until ctx ends. It must return before Close is called.
func (c *Cache) ClearRegularly(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-time.After(clearEvery):
			_ = c.Clear() // Stats counts the failure, and the next round tries again
		}
	}
}

// RemoveFile removes what a killed process left in a directory that no Cache uses now.
func RemoveFile(files vfs.FS, dir string) error {
	if err := files.Remove(path.Join(dir, fileName)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("remove the block cache of an earlier start: %w", err)
	}
	return nil
}
