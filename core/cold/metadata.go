package cold

import (
	"bytes"
	"context"

	"ursula/core/cold/coldobject"
	"ursula/core/cold/manifest"
	"ursula/core/objstore"
	"ursula/core/stream"
)

// storeMetadata writes the metadata entries of a cut, and returns the number of their object.
func (f *Flusher) storeMetadata(ctx context.Context, r *replica, cut *stream.Cut) (uint64, error) {
	data := cut.Metadata()
	if len(data) == 0 {
		return 0, nil
	}
	id := coldobject.ID{Group: r.ID(), Object: r.NextObject()}
	o, err := coldobject.Build(id, []coldobject.Range{{Name: "metadata", To: uint64(len(data)), Parts: [][]byte{data}}})
	if err != nil {
		f.commitFailed(r, err)
		return 0, err
	}
	r.published.unproposed = append(r.published.unproposed, id.PrivateKey())
	return id.Object, f.put(ctx, id.PrivateKey(), o)
}

// ReadMetadata returns the metadata entries that a root names, as stream.NewRebuild takes them.
func ReadMetadata(ctx context.Context, b objstore.Store, root *manifest.Root) ([]byte, error) {
	if root.Metadata == 0 {
		return nil, nil
	}
	id := coldobject.ID{Group: root.Group, Object: root.Metadata}
	src := objstore.Source{Bucket: b, Key: id.PrivateKey()}
	object, err := b.Stat(ctx, src.Key)
	if err != nil {
		return nil, err
	}
	index, err := coldobject.ReadIndex(ctx, src, id, object.Size)
	if err != nil {
		return nil, err
	}
	var data []byte
	for _, e := range index.Entries() {
		for at := e.From; at < e.To; at = uint64(len(data)) {
			n := min(e.To-at, coldobject.MaxRead)
			parts, err := coldobject.Read(ctx, src, id, at, n, make([]byte, coldobject.Space(at, n)))
			if err != nil {
				return nil, err
			}
			data = append(data, bytes.Join(parts, nil)...)
		}
	}
	return data, nil
}
