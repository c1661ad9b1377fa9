package streamcopy

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"

	"ursula/core/client"
)

// continuity watches whether the source's bucket is still the one that was copied from. A server
// that has lost its data denies its streams just as if they were deleted. But deletions change
// neither when a bucket was created, nor how many bytes were ever written to it. Its methods may be
// called concurrently.
type continuity struct {
	source *Location
	// generation grows when the bucket turns out to be emptied, restored or created again.
	generation atomic.Int64

	reading sync.Mutex // keeps readings in order
	last    usage
}

// usage is a reading of a bucket.
type usage struct {
	known            bool
	missing          bool // the bucket does not exist
	created, written int64
}

// read takes a reading. It is not known if the source has never shown one.
func (c *continuity) read(ctx context.Context) (usage, error) {
	c.reading.Lock()
	defer c.reading.Unlock()
	now, err := c.source.usage(ctx)
	switch {
	case err != nil && (c.last.known || isTemporary(err)):
		return usage{}, fmt.Errorf("read the usage of the source's bucket: %w", err)
	case err != nil:
		return usage{}, nil
	case c.last.known && (now.missing != c.last.missing || now.created != c.last.created || now.written < c.last.written):
		c.generation.Add(1)
	}
	c.last = now
	return now, nil
}

func (l *Location) usage(ctx context.Context) (usage, error) {
	list, err := l.listing("")
	if err != nil {
		return usage{}, err
	}
	buckets, err := client.OpenBuckets(list.server, list.options)
	if err != nil {
		return usage{}, failure{err}
	}
	p, err := buckets.Describe(ctx, list.bucketName)
	if hasCode(err, bucketNotFound) && !list.builtIn {
		return usage{known: true, missing: true}, nil
	} else if err != nil {
		return usage{}, err
	}
	u := usage{known: true}
	if err := errors.Join(json.Unmarshal(p["created_at_ms"], &u.created), json.Unmarshal(p["bytes_written_total"], &u.written)); err != nil {
		return usage{}, failure{err}
	}
	return u, nil
}
