package stores

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"

	"ursula/control/placement"
	"ursula/core/objstore"
)

// Members that push from their disks know nothing of the shared store's manifest.
func TestPushesFromTheDisksOfOthers(t *testing.T) {
	_, store := openClaimed(t)
	p := pushed{store}
	err := errors.Join(p.Put(t.Context(), "g1/a.cold", []byte("first")), p.Put(t.Context(), "g1/a.cold", []byte("again")),
		p.Delete(t.Context(), "g1/a.cold"))
	content := make([]byte, 5)
	if _, read := store.Get(t.Context(), "g1/a.cold", content, 0); err != nil || read != nil || string(content) != "first" {
		t.Errorf("the store has %q (%v, %v)", content, err, read)
	}
}

// A leader without the shared store forgets objects that its roots and backups need.
func TestMirrorCannotDeleteFromASharedStore(t *testing.T) {
	_, store := openClaimed(t)
	m := New(Options{Store: objstore.Location{URL: "s3://shared/p"}})
	own := m.ownCopies(store)
	const key = "g00000/0000000100000000.cold"
	if err := errors.Join(own.Put(t.Context(), key, []byte("needed")), own.Delete(t.Context(), key)); err != nil {
		t.Fatal(err)
	}
	if _, err := store.Stat(t.Context(), key); err != nil {
		t.Error(err)
	}
}

func TestMemberWithoutTheStoreOfTheOthersWarns(t *testing.T) {
	for own, warnings := range map[string]int{"": 2, "s3://bucket/typo": 2, "s3://bucket/p": 0} {
		synctest.Test(t, func(t *testing.T) {
			var other placement.MemberStatus
			other.ID, other.Reachable, other.Cold.Store = "2", true, "s3://bucket/p"
			ctx, cancel := context.WithTimeout(t.Context(), 2*warnOfStoresEvery)
			defer cancel()
			var log bytes.Buffer
			m := New(Options{Store: objstore.Location{URL: own}, Log: slog.New(slog.NewTextHandler(&log, nil))})
			m.Join(Cluster{Self: "1", Status: func() placement.Status { return placement.Status{Members: []placement.MemberStatus{other}} }})
			m.Peers.warnOfOtherStores(ctx)
			if got := strings.Count(log.String(), "member_store=s3://bucket/p"); got != warnings {
				t.Errorf("with %q: %d warnings, want %d", own, got, warnings)
			}
		})
	}
}
