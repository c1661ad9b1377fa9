package earlier

import (
	"context"
	"errors"
	"os"

	"github.com/cockroachdb/pebble/v2/objstorage"
	"github.com/cockroachdb/pebble/v2/sstable"
)

// eachEntryRow visits the rows of an index table that hold entries or their tombstones
// (docs/internals/formats/index.md). A row is valid only during the call.
func eachEntryRow(path string, visit func(name string, row []byte)) error {
	content, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	file := new(objstorage.MemObj)
	if err := file.Write(content); err != nil {
		return err
	}
	table, err := sstable.NewReader(context.Background(), file, sstable.ReaderOptions{})
	if err != nil {
		return err
	}
	defer table.Close()
	rows, err := table.NewIter(sstable.NoTransforms, nil, nil, sstable.AssertNoBlobHandles)
	if err != nil {
		return err
	}
	for row := rows.First(); row != nil; row = rows.Next() {
		if key := row.K.UserKey; key[0] == 'n' {
			visit(string(key[1:]), row.InPlaceValue())
		}
	}
	return errors.Join(rows.Error(), rows.Close())
}
