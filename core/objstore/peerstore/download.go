package peerstore

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"

	"ursula/core/base/ask"
	"ursula/core/base/formats"
	"ursula/core/objstore"
)

// errDamaged says that a copy is damaged.
var errDamaged = errors.New("verify")

// Downloader gets whole objects from peers, for missing and damaged copies alike. It may be used
// concurrently.
type Downloader struct {
	remote    RemoteReader
	maxObject int64
	verify    func(key string, content []byte) error
	combine   func(key string, a, b []byte) []byte
	sources   sources
}

// NewDownloader returns a Downloader. Its arguments are as in MirrorOptions and Catalog. combine
// returns the intact parts of two damaged copies, and may change both; it may be nil.
func NewDownloader(remote RemoteReader, peers func(key string) []string, maxObject int64,
	verify func(key string, content []byte) error, combine func(key string, a, b []byte) []byte,
) *Downloader {
	return &Downloader{remote, maxObject, verify, combine, sources{peers: peers}}
}

// Download is what the members have of an object.
type Download struct {
	// Content is the intact object. After a failure it is the combination of the damaged copies, if
	// that may be better than the local one.
	Content []byte
	Damaged []string // the peers whose copies were found damaged
	Nowhere bool     // the download failed although every member has answered
}

// Get asks the peers in turn, until a copy or the combination of those so far is intact. It has two
// copies in memory at a time. own has this member's bad copy, or is nil.
func (d *Downloader) Get(ctx context.Context, key string, own objstore.Store) (got Download, err error) {
	var best []byte
	var asked int
	var ownErr error
	if own != nil && len(d.sources.peers(key)) > 0 {
		best, ownErr = d.load(ctx, key, false, own.Stat, own.Get)
	}
	allAnswered, improved := ownErr == nil || conclusive(ownErr), false
	source := func(ctx context.Context, peer string, _ []byte) ([]byte, error) {
		// A reread bypasses the peer's cache, but also makes the peer heal its copy. Two members
		// that did so while they heal their own would wait for each other.
		other, err := d.load(ctx, key, own == nil,
			func(ctx context.Context, key string) (objstore.Object, error) { return d.remote.Stat(ctx, peer, key) },
			func(ctx context.Context, key string, dst []byte, offset int64) (int, error) {
				return d.remote.Get(ctx, peer, key, dst, offset)
			})
		asked, allAnswered = asked+1, allAnswered && conclusive(err)
		if errors.Is(err, errDamaged) && d.combine != nil {
			got.Damaged, improved = append(got.Damaged, peer), improved || !bytes.Equal(best, other)
			if best = d.combine(key, best, other); d.verify(key, best) == nil {
				return best, nil
			}
		}
		return other, err
	}
	if got.Content, err = fromPeers(ctx, &d.sources, ask.OneAtATime, key, nil, source); err == nil {
		return got, nil
	}
	if improved && len(best) > 0 {
		got.Content = best
	}
	// Without peers, an absent object is in a shared store, which this member cannot speak for.
	got.Nowhere = allAnswered && ctx.Err() == nil && (asked > 0 || own != nil)
	return got, err
}

// conclusive reports whether err means that a member responded, and has no usable copy.
func conclusive(err error) bool {
	return errors.Is(err, objstore.ErrNotFound) || errors.Is(err, errDamaged) || errors.Is(err, objstore.ErrTooLarge)
}

// load reads and verifies one member's copy. It returns the content with errDamaged too.
func (d *Downloader) load(ctx context.Context, key string, reread bool,
	stat func(context.Context, string) (objstore.Object, error), get func(context.Context, string, []byte, int64) (int, error),
) ([]byte, error) {
	object, err := stat(ctx, key)
	if err != nil {
		return nil, err
	}
	if object.Size > d.maxObject {
		return nil, fmt.Errorf("%w: %d bytes", objstore.ErrTooLarge, object.Size)
	}
	content := make([]byte, object.Size)
	err = objstore.Confirm(key, func() ([]byte, bool, error) {
		if n, err := get(ctx, key, content, 0); n < len(content) {
			if err == nil || err == io.EOF {
				err = io.ErrUnexpectedEOF
			}
			return nil, false, err
		}
		err := d.verify(key, content)
		if err == nil || errors.Is(err, formats.ErrNewer) {
			return nil, false, err
		}
		if reread {
			ctx = objstore.Reread(ctx)
		}
		return content, true, fmt.Errorf("%w: %w", errDamaged, err)
	})
	if err != nil && !errors.Is(err, errDamaged) {
		return nil, err
	}
	return content, err
}
