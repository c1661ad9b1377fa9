package complete_test

import (
	"context"
	"errors"
	"testing"

	"ursula/core/cold/backup/complete"
	"ursula/core/cold/manifest"
	"ursula/core/objstore"
	"ursula/core/objstore/dirstore"
	"ursula/core/storage/vfs/faultfs"
	"ursula/core/stream/slot"
)

// failingReads is a store that lists its objects, and fails to read them.
type failingReads struct {
	objstore.Conditional
	err error
}

func (s failingReads) Read(context.Context, string, int64) ([]byte, objstore.Version, error) {
	return nil, "", s.err
}

// The table has the cases in which the users of a verdict act differently. The list of backups, the
// schedule and the metric of the age need good. The pins need only allStreams.
func TestVerdicts(t *testing.T) {
	type parts = []manifest.BackupPart
	type verdict struct{ good, allStreams, damaged, partial, lacking, undecided bool }
	store, id := manifest.StoreIdentity{Store: "s", Epoch: 1, Groups: 2}, manifest.BackupID{Name: "b", Request: "r"}
	part := func(group uint32) manifest.BackupPart {
		return manifest.BackupPart{To: 1, Root: manifest.Root{Group: group, State: []byte("state")}}
	}
	both := parts{part(0), part(1)}
	lacksObject, lacksRoot, noSlots, child := part(1), part(1), part(0), part(2)
	lacksObject.Missing = 1
	lacksRoot.Missing, lacksRoot.Root.State = 1, nil
	allOfGroup0 := store.ShareOf(0, nil)
	noSlots.Root.Share, child.Root.Share = new(slot.Share), &allOfGroup0

	for name, test := range map[string]struct {
		parts parts
		torn  bool  // the part of group 1 is overwritten
		read  error // the result of each read
		want  verdict
	}{
		"all parts":                 {parts: both, want: verdict{good: true, allStreams: true}},
		"split":                     {parts: parts{noSlots, part(1), child}, want: verdict{good: true, allStreams: true}},
		"no part":                   {want: verdict{partial: true}},
		"lost part":                 {parts: parts{part(0)}, want: verdict{partial: true}},
		"lost part of a child":      {parts: parts{noSlots, part(1)}, want: verdict{partial: true}},
		"lost part without slots":   {parts: parts{part(1), child}, want: verdict{partial: true, allStreams: true}},
		"lacked an object":          {parts: parts{part(0), lacksObject}, want: verdict{lacking: true, allStreams: true}},
		"saved without a root":      {parts: parts{part(0), lacksRoot}, want: verdict{lacking: true}},
		"torn part":                 {parts: both, torn: true, want: verdict{damaged: true}},
		"oversized part":            {parts: both, read: objstore.ErrTooLarge, want: verdict{damaged: true}},
		"deleted after the listing": {parts: both, read: objstore.ErrNotFound, want: verdict{partial: true}},
		"archived":                  {parts: both, read: objstore.ErrArchived, want: verdict{undecided: true}},
		"denied":                    {parts: both, read: objstore.ErrRefused, want: verdict{undecided: true}},
		"outage":                    {parts: both, read: objstore.ErrUnavailable, want: verdict{undecided: true}},
	} {
		t.Run(name, func(t *testing.T) {
			dir, err := dirstore.Open(dirstore.Options{FS: faultfs.New(), Dir: "cold"})
			if err != nil {
				t.Fatal(err)
			}
			defer dir.Close()
			for _, p := range test.parts {
				err = errors.Join(err, manifest.WriteBackup(t.Context(), dir, id, &p))
			}
			if test.torn {
				err = errors.Join(err, dir.Put(t.Context(), manifest.BackupKey(id, 1), []byte("torn")))
			}
			if err != nil {
				t.Fatal(err)
			}
			var b objstore.Conditional = dir
			if test.read != nil {
				b = failingReads{dir, test.read}
			}
			v, err := complete.Judge(t.Context(), b, store, id)
			got := verdict{
				good: err == nil && v.Good(), allStreams: v.HasAllStreams, damaged: v.Damaged != nil,
				partial: errors.Is(v.Partial, complete.ErrLacksPart), lacking: v.Lacking != nil, undecided: err != nil,
			}
			if got != test.want {
				t.Errorf("got %+v, want %+v (%v)", got, test.want, err)
			}
		})
	}
}
