package configured

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"

	"ursula/core/store"
	"ursula/core/store/namespace"
	"ursula/core/stream"
)

// Reader is a store.Reader whose pages follow the settings message_offsets and yjs.
type Reader struct {
	store.Reader
	Settings Settings
	// Snapshots reads the latest state. If it is set, a read of trimmed updates gets the snapshot
	// of a Yjs document instead of an error.
	Snapshots store.Reader
}

// Read implements store.Reader.
func (c Reader) Read(ctx context.Context, name stream.Name, r store.ReadRequest) (*store.Page, error) {
	page, err := c.Reader.Read(ctx, name, r)
	document := err == nil && !page.Info.JSON && namespace.IsDocument(page.Info.ContentType)
	if document && c.Snapshots != nil {
		page.MapErrors(replacedIfTrimmed)
	}
	if err != nil && !(c.Snapshots != nil && errors.Is(err, stream.ErrTrimmed)) || err == nil && !page.Info.JSON && !(document && needsYjsRules(page, r)) {
		return page, err
	}
	settings, failed := c.Settings.Find(ctx, name)
	switch {
	case failed != nil:
		err = failed
	case err == nil && page.Info.JSON:
		if settings.MessageOffsets {
			err = page.UseOffsets(ctx, r)
		}
	case bool(settings.Yjs) && c.Snapshots != nil:
		page, err = c.readDocument(ctx, name, r, page, err)
	}
	if err != nil {
		page.Release()
		return nil, err
	}
	return page, nil
}

// replacedIfNotFound maps the errors of a page of a fold or snapshot.
func replacedIfNotFound(err error) error {
	return store.Substitute(err, stream.ErrNotFound, store.ErrReplaced)
}

// replacedIfTrimmed maps the errors of a document's updates. A new read may get the snapshot.
func replacedIfTrimmed(err error) error {
	return store.Substitute(err, stream.ErrTrimmed, store.ErrReplaced)
}

// needsYjsRules reports whether the setting yjs would change a page of a document: it may end
// inside an update, or lack earlier content.
func needsYjsRules(page *store.Page, r store.ReadRequest) bool {
	return page.Next < page.Info.Tail || r.Earliest && (page.From > 0 || isSeeded(&page.Info))
}

// isSeeded reports whether a document has a snapshot before its first update, whose content is
// therefore in no update.
func isSeeded(info *stream.Info) bool { return info.Snapshot != nil && info.Snapshot.At == 0 }

var errSnapshotChanges = store.Unavailable("the document's snapshot keeps changing")

// readDocument corrects the result of a read in a bucket with the setting yjs. The provider decodes
// each response alone, so a page ends between two appends. It handles no trim, so it gets the
// snapshot in place of trimmed updates. The returned page may come with an error.
func (c Reader) readDocument(ctx context.Context, name stream.Name, r store.ReadRequest, page *store.Page, err error) (*store.Page, error) {
	if err == nil && r.Earliest && page.From > 0 {
		// The stream was trimmed without a snapshot, before the bucket had the setting.
		return page, stream.ErrTrimmed
	}
	if err == nil && r.Earliest && isSeeded(&page.Info) {
		page.Release()
		page, err = nil, store.ErrSnapshotNotFound
	}
	if needsSnapshot(err) {
		failed := store.Restart(ctx, c.Reader, name, func(info *stream.Info) bool {
			switch {
			case info.Snapshot == nil || !namespace.IsDocument(info.ContentType):
				err = stream.ErrTrimmed
			case !r.Earliest && info.Check(r.From) != nil:
				err = stream.ErrForeignOffset
			default:
				if page, err = c.readWithSnapshot(ctx, info, r); needsSnapshot(err) {
					err = errSnapshotChanges
				}
			}
			return err == errSnapshotChanges
		})
		err = cmp.Or(failed, err)
	}
	if err != nil {
		return nil, err
	}
	return page, page.EndBetweenAppends(ctx, r)
}

// needsSnapshot reports whether a read of a document has to begin with its newest snapshot.
func needsSnapshot(err error) bool {
	return errors.Is(err, stream.ErrTrimmed) || errors.Is(err, store.ErrSnapshotNotFound)
}

// readWithSnapshot returns the updates after a document's snapshot, preceded by the snapshot as one
// lib0 frame.
func (c Reader) readWithSnapshot(ctx context.Context, info *stream.Info, r store.ReadRequest) (*store.Page, error) {
	snapshot, err := store.ReadSnapshot(ctx, c.Reader, info)
	// An edge finds the previous snapshot in the object store until the next checkpoint. Lambda may
	// refuse reads without a limit.
	if errors.Is(err, store.ErrSnapshotNotFound) || errors.Is(err, store.ErrElsewhere) {
		snapshot, err = store.ReadSnapshot(ctx, c.Snapshots, info)
	}
	if err != nil {
		return nil, err
	}
	header := binary.AppendUvarint(nil, snapshot.Len())
	r.From, r.Earliest = info.At(info.Snapshot.At), false
	r.Max -= min(r.Max-1, uint64(len(header))+snapshot.Len())
	page, err := c.Reader.Read(ctx, info.Name, r)
	if err == nil && page.Info.ID != info.ID {
		// The offset of position 0, or of inherited bytes, also fits a recreated stream.
		page.Release()
		err = store.ErrSnapshotNotFound
	}
	if err != nil {
		snapshot.Release()
		return nil, err
	}
	page.Info.Snapshot = info.Snapshot
	snapshot.MapErrors(replacedIfNotFound)
	page.MapErrors(replacedIfTrimmed)
	page.Prepend(header, snapshot)
	return page, nil
}
