package search

import (
	"context"
	"fmt"
	"slices"

	"golang.org/x/sync/singleflight"

	"ursula/core/base/lru"
	"ursula/core/cold/coldobject"
	"ursula/core/cold/manifest"
	"ursula/core/objstore"
)

const (
	// chunkSize is how much of an object's payload one request reads. Neighbouring ranges are
	// usually wanted too.
	chunkSize = 16 * coldobject.BlockSize
	// chunksMemory bounds the cache of chunks, in bytes.
	chunksMemory = 128 << 20
)

// objectKey names an object in a place.
type objectKey struct {
	place *survey
	id    coldobject.ID
}

// stored is a range of a wanted incarnation in an object. Nothing says yet which history it is of.
type stored struct {
	objectKey
	entry   coldobject.Entry
	payload uint64 // payload size of the object, in bytes; without an index, the wanted part
	joined  bool   // see Found.Joined
}

func (s *stored) interval() interval { return interval{s.entry.From, s.entry.To} }

// matches reports whether the range has the bytes of an extent in the same object at the same
// offsets.
func (s *stored) matches(x extent) bool {
	return s.id == x.object && s.entry.Offset-s.entry.From == x.offset-x.from && !s.interval().clip(x.interval).empty()
}

// blockEnd returns the end of the range's bytes that are in the same block as a position.
func (s *stored) blockEnd(position uint64) uint64 {
	return min(s.entry.To, position+coldobject.BlockSize-(s.entry.Offset+position-s.entry.From)%coldobject.BlockSize)
}

// readIndex returns the ranges of wanted streams in an object. It returns none if the object is
// missing, or its index is damaged.
func (q *query) readIndex(ctx context.Context, key objectKey) (ranges []*stored, _ error) {
	size, err := key.place.size(ctx, key.id)
	if size == 0 || err != nil {
		return nil, err
	}
	index, err := coldobject.ReadIndex(ctx, objstore.Source{Store: key.place.Store, Key: key.id.Key()}, key.id, size)
	if manifest.IsLost(err) {
		if key.place.Partial {
			q.unindexed.Store(key, true)
		}
		return nil, nil
	} else if err != nil {
		return nil, key.place.wrap(err)
	}
	payload := payloadOf(index.Entries())
	for _, e := range index.Entries() {
		if q.target(e.Name, e.ID) != nil {
			ranges = append(ranges, &stored{objectKey: key, entry: e.After(e.From), payload: payload})
		}
	}
	return ranges, nil
}

func payloadOf(entries []coldobject.Entry) (size uint64) {
	for _, e := range entries {
		size = max(size, e.Offset+e.To-e.From)
	}
	return size
}

// chunk is adjacent blocks of an object. A damaged one is nil.
type chunk [][]byte

// Memory implements lru.Sized.
func (c chunk) Memory() int { return len(c) * coldobject.BlockSize }

type chunkKey struct {
	objectKey
	offset uint64
}

// chunks reads the intact blocks of objects.
type chunks struct {
	cache   *lru.Cache[chunkKey, chunk]
	loading singleflight.Group
}

// read returns the bytes of a range at positions that are in one block, or nil if that is damaged.
func (c *chunks) read(ctx context.Context, s *stored, at interval) ([]byte, error) {
	offset := s.entry.Offset + at.from - s.entry.From
	key := chunkKey{s.objectKey, offset - offset%chunkSize}
	blocks, ok := c.cache.Get(key)
	if !ok {
		loaded, err, _ := c.loading.Do(fmt.Sprint(s.place.number, s.id, key.offset), func() (any, error) {
			if blocks, ok := c.cache.Get(key); ok {
				return blocks, nil
			}
			source := objstore.Source{Store: s.place.Store, Key: s.id.Key()}
			blocks, err := readBlocks(ctx, s.place.reader, source, s.id, key.offset, min(key.offset+chunkSize, s.payload))
			if err == nil {
				c.cache.Add(key, blocks)
			}
			return blocks, err
		})
		if err != nil {
			return nil, s.place.wrap(err)
		}
		blocks = loaded.(chunk)
	}
	if block := blocks[offset%chunkSize/coldobject.BlockSize]; block != nil {
		return block[offset%coldobject.BlockSize:][:at.to-at.from], nil
	}
	return nil, nil
}

// readBlocks reads the blocks with the bytes [from, to) of a payload. After damage it reads each
// half by itself.
func readBlocks(ctx context.Context, r *coldobject.Reader, source objstore.Source, id coldobject.ID, from, to uint64) (chunk, error) {
	n := (to - from + coldobject.BlockSize - 1) / coldobject.BlockSize
	parts, err := r.Read(ctx, source, id, from, to-from, make([]byte, coldobject.Space(from, to-from)))
	switch {
	case err == nil:
		return slices.Collect(slices.Chunk(slices.Concat(parts...), coldobject.BlockSize)), nil
	case !manifest.IsLost(err):
		return nil, err
	case n == 1:
		return chunk{nil}, nil
	}
	middle := from + n/2*coldobject.BlockSize
	first, err := readBlocks(ctx, r, source, id, from, middle)
	if err != nil {
		return nil, err
	}
	second, err := readBlocks(ctx, r, source, id, middle, to)
	return append(first, second...), err
}
