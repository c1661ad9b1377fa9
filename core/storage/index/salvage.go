package index

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/sstable"
	"github.com/cockroachdb/pebble/v2/sstable/block"
	"github.com/cockroachdb/pebble/v2/sstable/colblk"

	"ursula/core/stream"
)

// Salvage copies the rows in the intact blocks of a damaged table to a new table in into. With
// correct it also copies blocks in which the checksum locates one flipped bit. It fails only on I/O
// errors; a missing file is reported as one gap.
func (s *Store) Salvage(id uint64, correct bool, into stream.Tables) (*stream.Remains, error) {
	v := &salvage{File: s.path(id), correct: correct}
	f, err := s.o.FS.Open(v.File)
	if err == nil {
		defer f.Close()
		v.file.file = f
		v.file.size, err = f.Size()
		if err == nil {
			err = v.locate()
		}
	} else if errors.Is(err, fs.ErrNotExist) {
		v.blocks, err = []block.Handle{{}}, nil
	}
	if err == nil {
		v.Table, err = into.Write(filterRows+1, v.copyRows) // the number of rows is not known
	}
	if err != nil {
		return nil, fmt.Errorf("salvage %s: %w", v.File, err)
	}
	return &v.Remains, nil
}

// salvage reads a table without relying on any one block.
type salvage struct {
	stream.Remains
	file    blockFile
	correct bool
	// blocks lists the row blocks in order. An empty handle stands for any number that were not
	// found.
	blocks []block.Handle
}

// locate finds the blocks of rows and the Bloom filter: by the table's metadata, or else by a scan.
func (v *salvage) locate() error {
	layout := v.layout()
	if v.file.err != nil {
		return v.file.err
	}
	if layout == nil {
		v.blocks = v.file.scan()
		return v.file.err
	}
	for _, h := range layout.Data {
		v.blocks = append(v.blocks, h.Handle)
	}
	if h, ok := layout.FilterByName("fullfilter." + filter.Name()); ok {
		if bloom, _ := v.file.read(h, false); bloom != nil {
			v.MayHave = func(key []byte) bool { return filter.MayContain(pebble.TableFilter, bloom, key) }
		}
	}
	return v.file.err
}

// layout returns nil if the metadata cannot be read.
func (v *salvage) layout() *sstable.Layout {
	options := sstable.ReaderOptions{Filters: map[string]sstable.FilterPolicy{filter.Name(): filter}}
	r, err := sstable.NewReader(context.Background(), readable{&v.file, v.file.size}, options)
	if err != nil {
		return nil
	}
	defer r.Close()
	layout, _ := r.Layout()
	return layout
}

// copyRows passes the rows of the intact blocks to add, and records the gaps between them.
func (v *salvage) copyRows(add func(key, value []byte) error) error {
	schema := colblk.DefaultKeySchema(sstable.DefaultComparer, 16) // the writer's default
	var last []byte
	open := false // the last gap has no end yet
	for _, h := range v.blocks {
		data, corrected := v.file.read(h, v.correct)
		if v.file.err != nil {
			return v.file.err
		}
		rows := decodeRows(&schema, data, last)
		if len(rows) == 0 {
			if !open {
				v.Gaps, open = append(v.Gaps, stream.Gap{After: last}), true
			}
			continue
		}
		if open {
			v.Gaps[len(v.Gaps)-1].Before, open = rows[0].key, false
		}
		for _, r := range rows {
			if err := add(r.key, r.value); err != nil {
				return err
			}
		}
		last, v.Corrected = rows[len(rows)-1].key, v.Corrected || corrected
	}
	return nil
}

type row struct{ key, value []byte }

// decodeRows returns the rows of a block, or nil unless it is a block of rows with ascending keys
// after a given one.
func decodeRows(schema *colblk.KeySchema, data, after []byte) (rows []row) {
	if !hasRows(data) {
		return nil
	}
	defer func() {
		if recover() != nil { // Pebble trusts the checksum, which a wrong correction satisfies
			rows = nil
		}
	}()
	var decoder colblk.DataBlockDecoder
	var in colblk.DataBlockIter
	decoder.Init(schema, data)
	in.InitOnce(schema, sstable.DefaultComparer, nil)
	if in.Init(&decoder, block.NoTransforms) != nil {
		return nil
	}
	for r := in.First(); r != nil; r = in.Next() {
		if bytes.Compare(r.K.UserKey, after) <= 0 {
			return nil
		}
		after = bytes.Clone(r.K.UserKey)
		rows = append(rows, row{after, r.InPlaceValue()})
	}
	return rows
}
