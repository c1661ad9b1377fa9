package configured

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"strings"

	"ursula/core/store"
	"ursula/core/store/namespace"
	"ursula/core/stream"
)

// ErrUnframed refuses data that a Yjs document cannot hold.
var ErrUnframed = errors.New("in a bucket with the setting yjs, binary data consists of whole Yjs updates, each after its length " +
	"as a lib0 varuint (writeVarUint8Array); keep other data in another bucket")

var errWouldBlock = errors.New("the settings of the bucket have to be looked up")

// Writes applies the settings message_offsets and yjs to appends and creations. Its methods may be
// called concurrently.
type Writes struct {
	Settings Settings
	Writer   store.Writer
	Present  store.Reader // reads the latest state
	// NoWait makes Mark, CheckUpdates and HasDocuments fail instead of blocking. It is for event
	// loops.
	NoWait bool
}

func (w *Writes) find(ctx context.Context, name stream.Name) (namespace.Settings, error) {
	if w.NoWait {
		return namespace.Settings{}, errWouldBlock
	}
	return w.Settings.Find(ctx, name)
}

// Mark is stream.MarkAppend if readers of the stream's bucket get offsets.
func (w *Writes) Mark(ctx context.Context, name stream.Name, data []byte, from int) (_ []byte, err error) {
	settings, cached := w.Settings.Cached(name.Bucket())
	if !cached && stream.NeedsMarks(data[from:]) {
		settings, err = w.find(ctx, name)
	}
	if settings.MessageOffsets {
		data = stream.MarkAppend(data, from)
	}
	return data, err
}

// HasDocuments reports whether the bucket of a stream has the setting yjs.
func (w *Writes) HasDocuments(ctx context.Context, name stream.Name) (bool, error) {
	settings, err := w.find(ctx, name)
	return bool(settings.Yjs), err
}

// CheckUpdates refuses to write anything but whole frames to a Yjs document. The official provider
// reads a document as one sequence of frames, so nobody could open it afterwards. appends are the
// data of c, an append or a create.
func (w *Writes) CheckUpdates(ctx context.Context, c *stream.Command, appends ...[]byte) error {
	if settings, cached := w.Settings.Cached(c.Name.Bucket()); cached && !bool(settings.Yjs) || !namespace.IsDocument(c.ContentType) ||
		!slices.ContainsFunc(appends, IsUnframed) || mayBeUnframed(c, appends[0]) {
		return nil
	}
	if yjs, err := w.HasDocuments(ctx, c.Name); !yjs {
		return err
	}
	existing := c.Name
	if c.Fork != nil {
		existing = c.Fork.Source
	} else if c.Op == stream.OpCreate {
		return ErrUnframed
	}
	switch info, err := w.Present.Head(ctx, existing); {
	case err != nil:
		return err
	case !namespace.IsDocument(info.ContentType):
		return nil // the command fails for its content type
	}
	return ErrUnframed
}

// AppendToDocument appends for a producer in a bucket with the setting yjs. provider says that the
// producer is the official provider's. isDocument is false if the stream is not a Yjs document, in
// which case the ordinary rules were applied.
//
// The provider closes its producer when an editor leaves, which would close the document for all.
// After a reconnect it reuses its producer's id, epoch and sequence numbers, so new edits would be
// dropped as duplicates. Its appends therefore skip deduplication: applying a Yjs update twice is
// harmless.
func (w *Writes) AppendToDocument(ctx context.Context, c *stream.Command, provider bool) (result stream.Result, isDocument bool, err error) {
	update := *c
	update.Close = false
	if provider {
		update.Producer, update.SeqSpan, update.Idempotent = stream.Producer{}, 0, true
	}
	if len(c.Data) > 0 {
		result, err = w.Writer.Append(ctx, &update)
	} else {
		var info stream.Info
		if info, err = w.Present.Head(ctx, c.Name); err == nil && !namespace.IsDocument(info.ContentType) {
			result, err = w.Writer.Append(ctx, c)
			return result, false, err
		}
		result = stream.Result{Next: info.At(info.Tail), Closed: info.Closed}
		if err == nil {
			if err = checkConditions(c, &info); err != nil {
				result.Info = &info
			}
		}
	}
	if result.Producer.ID == "" {
		result.Producer = c.Producer
	}
	return result, true, err
}

// checkConditions checks the identity and ETag conditions of an append that is never proposed, as
// the state machine would.
func checkConditions(c *stream.Command, info *stream.Info) error {
	if c.Identity != "" && c.Identity != info.Identity() {
		return fmt.Errorf("%w: %s, not %s", stream.ErrIdentity, info.Identity(), c.Identity)
	}
	return c.If.Check(info.Version().Tag())
}

// IsUnframed reports whether data is anything but a sequence of lib0 frames. No update is empty.
func IsUnframed(data []byte) bool {
	for len(data) > 0 {
		size, n := binary.Uvarint(data)
		if n <= 0 || size == 0 || size > uint64(len(data)-n) {
			return true
		}
		data = data[n+int(size):]
	}
	return false
}

// mayBeUnframed reports whether a write is one that official programs send without frames: to the
// streams in which YjsServer keeps snapshots and awareness, or the "0" of `ursula stream copy`.
// That reads its checkpoint with appends that the stream refuses, and marks a gap with one that it
// later trims.
func mayBeUnframed(c *stream.Command, data []byte) bool {
	name := string(c.Name)
	return strings.Contains(name, "/.snapshots/") || strings.Contains(name, "/.awareness/") ||
		string(data) == "0" && IsFromCopy(c)
}

// IsFromCopy reports whether a write is from `ursula stream copy`.
func IsFromCopy(c *stream.Command) bool {
	return strings.HasPrefix(c.Producer.ID, stream.CopyPrefix)
}
