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
func (d *Downloader) Get(ctx context.Context, key string, own objstore.Store) (Download, error) {
	// A reread bypasses the peer's cache, but also makes the peer heal its copy. Two members that
	// did so while they heal their own would wait for each other.
	s := &copySearch{downloader: d, key: key, reread: own == nil, allAnswered: true}
	if own != nil && len(d.sources.peers(key)) > 0 {
		s.loadOwn(ctx, own)
	}
	content, err := fromPeers(ctx, &d.sources, ask.OneAtATime, key, nil, s.askPeer)
	got := Download{Content: content, Damaged: s.damaged}
	if err == nil {
		return got, nil
	}
	if s.improved && len(s.best) > 0 {
		got.Content = s.best
	}
	// Without peers, an absent object is in a shared store, which this member cannot speak for.
	got.Nowhere = s.allAnswered && ctx.Err() == nil && (s.askedPeer || own != nil)
	return got, err
}

// copySearch is the state of one call of Downloader.Get.
type copySearch struct {
	downloader *Downloader
	key        string
	reread     bool // a peer's copy that fails verification is read again, past the peer's cache

	best        []byte   // the combination of the damaged copies so far
	improved    bool     // a peer's damaged copy has differed from best
	damaged     []string // the peers whose copies are damaged
	askedPeer   bool
	allAnswered bool // no member has failed to say whether it has a usable copy
}

// loadOwn starts the combination with this member's bad copy.
func (s *copySearch) loadOwn(ctx context.Context, own objstore.Store) {
	content, err := s.downloader.load(ctx, s.key, false, own.Stat, own.Get)
	s.best = content
	s.allAnswered = err == nil || conclusive(err)
}

// askPeer loads a peer's copy. If the copy is damaged, askPeer combines it with the earlier ones,
// and succeeds if the combination is intact.
func (s *copySearch) askPeer(ctx context.Context, peer string, _ []byte) ([]byte, error) {
	d := s.downloader
	stat := func(ctx context.Context, key string) (objstore.Object, error) {
		return d.remote.Stat(ctx, peer, key)
	}
	get := func(ctx context.Context, key string, dst []byte, offset int64) (int, error) {
		return d.remote.Get(ctx, peer, key, dst, offset)
	}
	content, err := d.load(ctx, s.key, s.reread, stat, get)
	s.askedPeer = true
	if !conclusive(err) {
		s.allAnswered = false
	}
	if !errors.Is(err, errDamaged) || d.combine == nil {
		return content, err
	}
	s.damaged = append(s.damaged, peer)
	if !bytes.Equal(s.best, content) {
		s.improved = true
	}
	s.best = d.combine(s.key, s.best, content)
	if d.verify(s.key, s.best) == nil {
		return s.best, nil
	}
	return content, err
}

// conclusive reports whether err means that a member responded, and has no usable copy.
func conclusive(err error) bool {
	return errors.Is(err, objstore.ErrNotFound) || errors.Is(err, errDamaged) || errors.Is(err, objstore.ErrTooLarge)
}

// load reads and verifies one member's copy. It returns the content with errDamaged too.
func (d *Downloader) load(ctx context.Context, key string, reread bool,
	stat func(context.Context, string) (objstore.Object, error),
	get func(context.Context, string, []byte, int64) (int, error),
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
