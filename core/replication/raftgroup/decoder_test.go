package raftgroup_test

import (
	"bytes"
	"fmt"
	"io"
	"runtime"
	"slices"
	"testing"

	"ursula/core/replication/raftgroup"
	"ursula/core/storage/index"
	"ursula/core/storage/vfs/faultfs"
	"ursula/core/stream"
)

func TestASnapshotThatIsNotInstalledLeavesNoTable(t *testing.T) {
	m := stream.NewMachine(0)
	for i := range 200 {
		m.Apply(&stream.Command{Op: stream.OpCreate, Name: stream.Name(fmt.Sprint("v1/", i)), Expiry: stream.Expiry{TTL: 1000}}, nil)
	}
	encoded := bytes.NewBuffer(make([]byte, 8)) // the applied index
	if _, err := m.Freeze().WriteTo(encoded); err != nil {
		t.Fatal(err)
	}
	whole := encoded.Bytes()
	for name, c := range map[string]struct {
		input []byte
		cause error
		valid bool
	}{
		"cut short":            {whole[:len(whole)-100], io.EOF, false},
		"cancelled halfway":    {whole[:len(whole)/2], io.ErrUnexpectedEOF, false},
		"cancelled at its end": {whole, io.ErrUnexpectedEOF, false},
		"followed by more":     {slices.Concat(whole, []byte{0}), io.EOF, false},
		"not stored":           {whole, io.EOF, true},
	} {
		disk := faultfs.New()
		tables := index.New(index.Options{FS: disk, Dir: "index"})
		t.Cleanup(tables.Close)
		d := raftgroup.NewDecoder(&stream.Index{Tables: tables, Batch: 2})
		_, _ = d.Write(c.input) // Finish has the error too
		if err := d.Finish(c.cause); (err == nil) != c.valid {
			t.Fatalf("%s: got %v", name, err)
		}
		if c.valid {
			d.Discard()
		}
		err := tables.Sweep()
		if names, _ := disk.List("index"); err != nil || len(names) > 0 || disk.Count(faultfs.OpCreate) < 2 {
			t.Errorf("%s: %v are left of %d files: %v", name, names, disk.Count(faultfs.OpCreate), err)
		}
		runtime.KeepAlive(d) // Sweep also deletes what is unreachable
	}
}
