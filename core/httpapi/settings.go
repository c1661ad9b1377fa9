package httpapi

import (
	"context"

	"ursula/core/store"
	"ursula/core/store/namespace"
	"ursula/core/stream"
)

// Settings tells the settings of buckets. Its answers may lag behind a change. Its methods may be called concurrently.
type Settings interface {
	// Cached returns the settings of a bucket, or false if Find would have to look them up. It does not block.
	Cached(bucket string) (namespace.Settings, bool)
	// Find returns the settings of a stream's bucket, and looks them up if they are not cached. Errors are as in store.Reader.
	Find(ctx context.Context, name stream.Name) (namespace.Settings, error)
}

// noSettings are the Settings of a server whose buckets have none.
type noSettings struct{}

func (noSettings) Cached(string) (namespace.Settings, bool) { return namespace.Settings{}, true }

func (noSettings) Find(context.Context, stream.Name) (namespace.Settings, error) {
	return namespace.Settings{}, nil
}

// configuredReader is a store.Reader whose pages follow the bucket settings message_offsets and yjs.
type configuredReader struct {
	store.Reader
	settings Settings
	// snapshots is Options.Present. If it is set, a read of trimmed updates gets the snapshot of a Yjs document instead of an error.
	snapshots store.Reader
}

// Read implements store.Reader.
func (c configuredReader) Read(ctx context.Context, name stream.Name, r store.ReadRequest) (*store.Page, error) {
	page, err := c.Reader.Read(ctx, name, r)
	if err != nil && !(c.snapshots != nil && isTrimmed(err)) || err == nil && !page.Info.JSON && !needsYjsRules(page, r) {
		return page, err
	}
	settings, failed := c.settings.Find(ctx, name)
	switch {
	case failed != nil:
		err = failed
	case err == nil && page.Info.JSON:
		if settings.MessageOffsets {
			err = page.UseOffsets(ctx, r)
		}
	case bool(settings.Yjs) && c.snapshots != nil:
		page, err = c.readDocument(ctx, name, r, page, err)
	}
	if err != nil {
		page.Release()
		return nil, err
	}
	return page, nil
}
