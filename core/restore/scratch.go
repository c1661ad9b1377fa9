package restore

import (
	"crypto/rand"
	"errors"
	"fmt"
	"path"
	"strings"

	"ursula/core/node/datadir"
	"ursula/core/storage/index"
	"ursula/core/storage/vfs"
	"ursula/core/stream"
)

// scratchBatch is how many idle entries each group of a plan has in memory by default.
const scratchBatch = 1 << 12

// ErrNoScratch says that no file can be created in the directory of a Scratch. Nothing was verified
// yet.
var ErrNoScratch = errors.New("cannot create a temporary file")

// scratch holds the entries of a plan's idle streams, in unlinked files in the new data directory.
type scratch struct {
	index  *stream.Index
	stores []*index.Store
}

func newScratch(files vfs.FS, dir string, batch int) *scratch {
	own := index.New(index.Options{FS: files, Dir: dir, Scratch: true})
	return &scratch{&stream.Index{Tables: own, Batch: batch}, []*index.Store{own}}
}

// over returns an index that also has the tables of a survivor, which it only reads.
func (s *scratch) over(files vfs.FS, dir string) *stream.Index {
	theirs := index.New(index.Options{FS: files, Dir: datadir.IndexPath(dir)})
	s.stores = append(s.stores, theirs)
	return &stream.Index{Tables: overlay{s.index.Tables, theirs}, Batch: s.index.Batch, Progress: s.index.Progress}
}

func (s *scratch) close() {
	for _, store := range s.stores {
		store.Close()
	}
}

// overlay writes tables to one store, and opens those of either.
type overlay struct {
	stream.Tables
	below *index.Store
}

// Open implements stream.Tables.
func (o overlay) Open(id uint64, size int64) stream.Table {
	if o.Tables.(*index.Store).Has(id) {
		return o.Tables.Open(id, size)
	}
	return o.below.Open(id, size)
}

// createUnlinked returns a file that ends with the process.
func createUnlinked(files vfs.FS, dir string) (vfs.File, error) {
	name := path.Join(dir, rand.Text()+index.ScratchSuffix)
	file, err := files.Create(name)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrNoScratch, err)
	}
	if err := files.Remove(name); err != nil {
		return nil, errors.Join(err, file.Close())
	}
	return file, nil
}

// namesBesideScratch lists a directory, after removing the scratch files that a crash left there.
func namesBesideScratch(files vfs.FS, dir string) (others []string, err error) {
	names, err := files.List(dir)
	for _, name := range names {
		if !strings.HasSuffix(name, index.ScratchSuffix) || files.Remove(path.Join(dir, name)) != nil {
			others = append(others, name)
		}
	}
	return others, err
}
