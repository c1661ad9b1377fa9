package fork

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"

	"ursula/core/node/replica"
	"ursula/core/store"
	"ursula/core/store/configured"
	"ursula/core/store/namespace"
	"ursula/core/store/page"
	"ursula/core/stream"
)

// MaxBytes limits the data of a new fork in a cluster, including the stream snapshot and the fold
// that it inherits. Nodes cannot send each other more.
const MaxBytes = 47 << 20

// ErrSourceChanged says that the source was trimmed, or got another snapshot or fold, while the
// fork was being created. A retry starts from what the source has then.
var ErrSourceChanged = store.Unavailable("the source of the fork was cut meanwhile")

// Resolver completes the command that creates a fork with what depends on the source.
type Resolver struct {
	Streams   Streams
	Memory    Memory
	Settings  configured.Settings
	Clustered bool // MaxBytes applies
}

// Resolve completes c, unless it creates no fork or the name is taken, so that it can only confirm
// a stream. It returns the size of the inherited snapshot and fold, which stays reserved in Memory
// until the caller releases it.
func (r Resolver) Resolve(ctx context.Context, c *stream.Command) (reserved int64, err error) {
	if c.Fork == nil {
		return 0, nil
	}
	// The name may be free again when c arrives, so every attempt can leave a pending fork. If two
	// had the same reference, a late driver of the first would activate the second without asking
	// the source.
	c.Fork.Ref = rand.Text()
	early, stop := r.beginHead(ctx, c.Fork.Source)
	defer stop() // a name that is taken must not wait for the source's group
	switch _, err := r.Streams.Head(ctx, c.Name); {
	case err == nil, errors.Is(err, stream.ErrGone), errors.Is(err, stream.ErrIncompleteFork):
		return 0, nil
	case !errors.Is(err, stream.ErrNotFound):
		return 0, err
	}
	c.InheritFold(nil, nil) // clear the fold of an earlier attempt
	source, err := r.followEarly(ctx, c, <-early)
	if err != nil {
		return 0, err
	}
	if reserved, err = r.InheritSnapshot(ctx, c, &source); err != nil {
		return 0, err
	}
	fold, err := r.inheritFold(ctx, c, &source)
	if err != nil {
		r.Memory.Release(reserved)
		return 0, err
	}
	return reserved + fold, nil
}

// head is the result of Streams.Head.
type head struct {
	info stream.Info
	err  error
}

// beginHead reads a stream's state in the background, until stop is called.
func (r Resolver) beginHead(ctx context.Context, name stream.Name) (result <-chan head, stop func()) {
	ctx, stop = context.WithCancel(ctx)
	done := make(chan head, 1)
	go func() {
		info, err := r.Streams.Head(ctx, name)
		done <- head{info, err}
	}()
	return done, stop
}

// followEarly is followSource for a source that was read together with the fork's name. A refusal
// needs a second read, because the name may still have been taken at the time of the first.
func (r Resolver) followEarly(ctx context.Context, c *stream.Command, source head) (stream.Info, error) {
	requested := *c
	info, err := r.followSource(ctx, c, source)
	if err == nil || errors.Is(err, store.ErrUnavailable) {
		return info, err
	}
	*c = requested
	source.info, source.err = r.Streams.Head(ctx, c.Fork.Source)
	return r.followSource(ctx, c, source)
}

// followSource fills in the content type, the expiry and the fork's position from the source, and
// returns the source.
func (r Resolver) followSource(ctx context.Context, c *stream.Command, read head) (source stream.Info, err error) {
	source, err = read.info, read.err
	switch {
	case errors.Is(err, stream.ErrGone):
		return source, stream.ErrForkConflict
	case err != nil:
		return source, err
	case c.ContentType != "" && stream.MediaType(c.ContentType) != stream.MediaType(source.ContentType):
		return source, stream.ContentTypeMismatch(c.ContentType, source.ContentType)
	}
	if c.ContentType == "" {
		c.ContentType = source.ContentType
		if source.JSON && len(c.Data) > 0 {
			c.Data, err = stream.FrameJSON(nil, c.Data, true)
			if err != nil {
				return source, err
			}
		}
	}
	if c.Fork.Inherits {
		c.Expiry = source.Expiry
	}
	at, err := r.divergence(ctx, c.Fork, source)
	switch {
	case errors.Is(err, stream.ErrForeignOffset):
		// The request is wrong, not the stream that it would create.
		return source, fmt.Errorf("%w: %w", stream.ErrOffset, err)
	case err != nil:
		return source, err
	}
	if err := c.Diverge(&source, at); err != nil {
		return source, err
	}
	return source, r.countBefore(ctx, c, &source)
}

// countBefore records how many records a fork inherits, if the source counts them.
func (r Resolver) countBefore(ctx context.Context, c *stream.Command, source *stream.Info) error {
	c.Before = nil
	if !source.Counted {
		return nil
	}
	before, err := r.Streams.Seek(ctx, source, stream.Seek{Number: c.Fork.At, ByPosition: true})
	c.Before = &before
	return err
}

// divergence returns the position at which a fork begins: the requested offset or the source's
// tail, advanced by the sub-offset. A sub-offset counts messages of a JSON source, and bytes within
// the next append of any other (PROTOCOL.md 4.2). Bytes below the tail never change, so they can be
// read before the command is proposed.
func (r Resolver) divergence(ctx context.Context, f *stream.Fork, source stream.Info) (uint64, error) {
	at := source.Resolve(f.Requested).Position
	if at == stream.CurrentTail {
		at = source.Tail
	} else if err := source.Check(f.Requested); err != nil {
		return 0, err
	}
	switch {
	case at > source.Tail:
		return 0, stream.ErrBeyondTail
	case f.Sub == 0 && (!source.JSON || at == source.Tail):
		return at, nil
	case source.JSON:
		return r.Streams.SkipMessages(ctx, &source, at, f.Sub)
	}
	pages := r.Streams.Pages()
	end, err := pages.RecordEnd(ctx, page.Range{Name: source.Name, ID: source.ID, From: at, To: source.Tail})
	switch {
	case err != nil:
		return 0, replica.Unavailable(err)
	case f.Sub > end-at:
		return 0, stream.ErrBeyondTail
	}
	return at + f.Sub, nil
}

// InheritSnapshot gives a fork the snapshot of its source, if that may have content that the
// inherited bytes lack. It returns the bytes that it has reserved.
func (r Resolver) InheritSnapshot(ctx context.Context, c *stream.Command, source *stream.Info) (size int64, err error) {
	c.Inherit(nil, nil)
	p, err := r.neededSnapshot(ctx, source, c.Fork.At)
	if p == nil || err != nil {
		return 0, err
	}
	content, err := r.reserveAndRead(ctx, c, source.Name.Snapshot(), p.ID, p.Size)
	if err != nil {
		return 0, err
	}
	c.Inherit(p, content)
	return int64(p.Size), nil
}

// neededSnapshot is Info.Inherited, for a fork at a position. A Yjs document passes on any snapshot
// up to there, because that may have replaced one at position 0, whose content is in no update.
func (r Resolver) neededSnapshot(ctx context.Context, source *stream.Info, at uint64) (*stream.Published, error) {
	if p := source.Inherited(); p != nil || source.Snapshot == nil || source.Snapshot.At > at || !namespace.IsDocument(source.ContentType) {
		return p, nil
	}
	if settings, err := r.Settings.Find(ctx, source.Name); !settings.Yjs {
		return nil, err
	}
	return source.Snapshot, nil
}

// inheritFold gives a fork the fold of its source, if the bytes before it may be gone. It returns
// the bytes that it has reserved.
func (r Resolver) inheritFold(ctx context.Context, c *stream.Command, source *stream.Info) (size int64, err error) {
	if !source.NeedsFold() {
		return 0, nil
	}
	f := source.Fold
	content, err := r.reserveAndRead(ctx, c, source.Name.Fold(), f.ID, f.Size)
	if err != nil {
		return 0, err
	}
	c.InheritFold(f, content)
	return int64(f.Size), nil
}

// reserveAndRead returns the content of an internal stream that c is to carry. Its size stays
// reserved unless there is an error.
func (r Resolver) reserveAndRead(ctx context.Context, c *stream.Command, name stream.Name, id, size uint64) ([]byte, error) {
	if r.Clustered && size+uint64(len(c.Data)) > MaxBytes {
		return nil, stream.ErrForkSize
	}
	if err := r.Memory.Await(ctx, int64(size)); err != nil {
		return nil, replica.Unavailable(err)
	}
	content, err := r.readInternal(ctx, name, id, size)
	if errors.Is(err, stream.ErrNotFound) {
		err = ErrSourceChanged
	}
	if err != nil {
		r.Memory.Release(int64(size))
	}
	return content, err
}

func (r Resolver) readInternal(ctx context.Context, name stream.Name, id, size uint64) ([]byte, error) {
	page, err := r.Streams.Read(ctx, name, store.ReadRequest{Max: stream.MaxOffset})
	if err != nil {
		return nil, err
	}
	defer page.Release()
	if page.Info.ID != id {
		return nil, stream.ErrNotFound // another one took its place
	}
	content := make([]byte, 0, size)
	for err = page.Advance(ctx); err == nil; err = page.Advance(ctx) {
		content = append(content, bytes.Join(page.Parts, nil)...)
	}
	if err != io.EOF {
		return nil, err
	}
	return content, nil
}
