package cold

import (
	"context"

	"ursula/core/cold/coldobject"
	"ursula/core/objstore"
	"ursula/core/stream"
)

// ReadAhead loads the spans that one reader is going to read into the store's cache. It pins no
// object: if one is deleted meanwhile, the reader's next plan does not name it.
type ReadAhead struct {
	objstore.ReadAhead
	reader *Reader
}

// ReadAhead returns nil if the store has no cache. objstore.Copies explains paged. The caller
// closes the result.
func (r *Reader) ReadAhead(paged bool) *ReadAhead {
	if ahead := objstore.NewReadAhead(r.store, paged); ahead != nil {
		return &ReadAhead{ahead, r}
	}
	return nil
}

// WantSpans calls Want with the stored bytes of cold spans, and with the indexes of their objects
// if records is set.
func (a *ReadAhead) WantSpans(ctx context.Context, spans []stream.Span, records bool) {
	blocks, parts := a.reader.blocks, make([]objstore.Part, 0, len(spans))
	for i, s := range spans {
		id, offset, length := coldobject.At(*s.Cold), s.Cold.Offset, s.To-s.From
		part, known := objstore.Part{Key: id.Key()}, false
		if records {
			if _, ok := a.reader.indexes.Get(id); !ok {
				parts = append(parts, objstore.Part{Key: part.Key, Offset: -coldobject.TailSize})
			}
		}
		part.Offset, part.Length, known = blocks.StoredRange(id, offset, length)
		// A span in the first block needs no header: it is within the bytes that it would take
		// uncompressed. That saves a request, but may fetch too much, so a reader does not begin
		// with a large guess, and the header limits any other.
		large := length > 2*coldobject.BlockSize
		if !known && (offset >= coldobject.BlockSize || large) {
			if offset >= coldobject.BlockSize || i == 0 {
				part.Offset, part.Length = 0, coldobject.HeadSize
			}
			part.Header = coldobject.HeadSize
			part.Locate = func(head []byte) (int64, int64) {
				blocks.Learn(id, head)
				from, size, _ := blocks.StoredRange(id, offset, length)
				return from, size
			}
		}
		parts = append(parts, part)
	}
	a.Want(ctx, parts)
}
