package restore

import (
	"slices"
	"testing"

	"ursula/core/cold/manifest"
	"ursula/core/routing"
	"ursula/core/stream"
)

// The logs of the restored cluster begin again, so a bookmark would hide the changes of streams
// from its subscription.
func TestARestoreDeletesBookmarks(t *testing.T) {
	groups := []*stream.Machine{stream.NewMachine(0)}
	for _, key := range []string{"finished/s/0", "finished/s/bookmark", "finished/acme s/bookmark", "finished/bookmark/0"} {
		if err := setEntry(groups, stream.MetadataSet{Key: key, Value: []byte{1, 1}}, 1); err != nil {
			t.Fatal(err)
		}
	}
	if err := restoreMetadata(groups, routing.NewMap(1), nil, manifest.StoreIdentity{Groups: 1}, 1); err != nil {
		t.Fatal(err)
	}
	var left []string
	groups[0].EachMetadata("finished/", func(key string, _ []byte, _ uint64) bool {
		left = append(left, key)
		return true
	})
	if want := []string{"finished/bookmark/0", "finished/s/0"}; !slices.Equal(left, want) {
		t.Errorf("left: %v, want %v", left, want)
	}
}
