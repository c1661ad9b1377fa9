package stores

import (
	"errors"
	"log/slog"
	"testing"

	"ursula/control/placement"
	"ursula/core/cold/manifest"
	"ursula/core/objstore"
	"ursula/core/storage/vfs/faultfs"
)

func TestACopyOfBackupsWithoutAMarkIsRefused(t *testing.T) {
	const url = "dir:/copy"
	part := manifest.BackupKey(manifest.BackupID{Name: "b", Request: "r"}, 0)
	for name, c := range map[string]struct {
		keys                    []string
		later, used, usedByPeer bool
		want                    error
	}{
		"a copy":                  {keys: []string{part}, want: manifest.ErrForeign},
		"a new store":             {},
		"with a heartbeat":        {keys: []string{part, manifest.HeartbeatKey}},
		"with a root":             {keys: []string{part, manifest.RootKey(1)}},
		"of a later release":      {keys: []string{part}, later: true},
		"a damaged store":         {keys: []string{part}, used: true},
		"a member migrates to it": {keys: []string{part}, usedByPeer: true},
	} {
		t.Run(name, func(t *testing.T) {
			disk, store := faultfs.New(), openDirectory(t)
			err := manifest.Claim(t.Context(), store, manifest.StoreIdentity{Store: "s", Epoch: 1, Groups: 2, Compress: c.later})
			for _, key := range c.keys {
				err = errors.Join(err, store.Put(t.Context(), key, []byte("{}")))
			}
			if err != nil {
				t.Fatal(err)
			}
			m := New(Options{FS: disk, Store: objstore.Location{URL: url}, Log: slog.New(slog.DiscardHandler)})
			m.History, m.documents, m.claim = history(t, disk), store, newClaimedStore(store)
			if c.used {
				use(t, m.History, url)
			}
			other := placement.MemberStatus{ID: "2", Reachable: true}
			if c.usedByPeer {
				other.Cold.Store = url
			}
			m.Join(Cluster{Self: "1", Status: func() placement.Status { return placement.Status{Members: []placement.MemberStatus{other}} }})
			err = m.Claimed(t.Context(), true)
			if accepted := c.want == nil; !errors.Is(err, c.want) || m.Writable() != accepted || m.History.Knows(url) != accepted {
				t.Errorf("got %v, want %v; writable: %v, recorded: %v", err, c.want, m.Writable(), m.History.Knows(url))
			}
		})
	}
}
