package httpapi

import (
	"context"
	"encoding/binary"
	"errors"
	"slices"
	"strings"

	"ursula/core/store/namespace"
	"ursula/core/stream"
)

var errUnframed = errors.New("in a bucket with the setting yjs, binary data consists of whole Yjs updates, each after its length " +
	"as a lib0 varuint (writeVarUint8Array); keep other data in another bucket")

// checkUpdates refuses to write anything but whole frames to a Yjs document. The official provider reads a document as one
// sequence of frames, so nobody could open it afterwards. appends are the data of c, an append or a create.
func (b *body) checkUpdates(ctx context.Context, c *stream.Command, appends ...[]byte) error {
	if settings, cached := b.pool.settings.Cached(c.Name.Bucket()); cached && !bool(settings.Yjs) || !namespace.IsDocument(c.ContentType) ||
		!slices.ContainsFunc(appends, isUnframed) || mayBeUnframed(c, appends[0]) {
		return nil
	}
	if b.mem.noWait {
		return errWouldBlock
	}
	if settings, err := b.pool.settings.Find(ctx, c.Name); !settings.Yjs {
		return err
	}
	existing := c.Name
	if c.Fork != nil {
		existing = c.Fork.Source
	} else if c.Op == stream.OpCreate {
		return errUnframed
	}
	switch info, err := b.pool.present.Head(ctx, existing); {
	case err != nil && c.Fork != nil:
		return forkSourceError(err)
	case err != nil:
		return err
	case !namespace.IsDocument(info.ContentType):
		return nil // the command fails for its content type
	}
	return errUnframed
}

// isUnframed reports whether data is anything but a sequence of lib0 frames. No update is empty.
func isUnframed(data []byte) bool {
	for len(data) > 0 {
		size, n := binary.Uvarint(data)
		if n <= 0 || size == 0 || size > uint64(len(data)-n) {
			return true
		}
		data = data[n+int(size):]
	}
	return false
}

// mayBeUnframed reports whether a write is one that official programs send without frames: to the streams in which YjsServer
// keeps snapshots and awareness, or the "0" of `ursula stream copy`. That reads its checkpoint with appends that the stream
// refuses, and marks a gap with one that it later trims.
func mayBeUnframed(c *stream.Command, data []byte) bool {
	name := string(c.Name)
	return strings.Contains(name, "/.snapshots/") || strings.Contains(name, "/.awareness/") ||
		string(data) == "0" && strings.HasPrefix(c.Producer.ID, "ursula-stream-copy")
}
