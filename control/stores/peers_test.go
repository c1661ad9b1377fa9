package stores

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"ursula/control/membership"
	"ursula/control/placement"
	"ursula/core/cold/coldobject"
	"ursula/core/objstore"
	"ursula/core/objstore/peerstore"
)

// Members that push from their disks know nothing of the shared store's manifest.
func TestPushesFromTheDisksOfOthers(t *testing.T) {
	_, store := openClaimed(t)
	p := pushTarget{store}
	err := errors.Join(p.Put(t.Context(), "g1/a.cold", []byte("first")), p.Put(t.Context(), "g1/a.cold", []byte("again")),
		p.Delete(t.Context(), "g1/a.cold"))
	content := make([]byte, 5)
	if _, read := store.Get(t.Context(), "g1/a.cold", content, 0); err != nil || read != nil || string(content) != "first" {
		t.Errorf("the store has %q (%v, %v)", content, err, read)
	}
}

func TestADamagedPushIsRefused(t *testing.T) {
	_, store := openClaimed(t)
	id := coldobject.ID{Group: 1, Object: 1}
	object, err := coldobject.Build(nil, id, []coldobject.Range{{Name: "v1/a", ID: 1, To: 4, Parts: [][]byte{[]byte("text")}}})
	if err != nil {
		t.Fatal(err)
	}
	damaged := slices.Concat(object.Parts...)
	damaged[len(damaged)/2] ^= 1
	for _, key := range []string{id.Key(), id.PrivateKey()} {
		if err := (pushTarget{store}).Put(t.Context(), key, damaged); err == nil {
			t.Errorf("the damaged object %s was stored", key)
		}
		if err := (pushTarget{store}).Put(t.Context(), key, object.Parts...); err != nil {
			t.Error(err)
		}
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

// roster has four members and a joining one, and places only group 0.
type roster struct{}

func (roster) InitialMembers() []membership.InitialMember { return nil }

func (roster) List() membership.List {
	l := membership.List{Version: 1, Members: []membership.Member{{ID: "5", State: membership.Joining}}}
	for _, id := range []string{"1", "2", "3", "4"} {
		l.Members = append(l.Members, membership.Member{ID: id, State: membership.Active})
	}
	return l
}

func (roster) Placement() placement.Placement {
	return placement.Placement{Version: 1, Groups: [][]string{{"1", "2", "3"}}}
}

// A split that completes during a store migration leaves a group that the placement does not list.
func TestHoldersOfAGroupWithoutAPlacement(t *testing.T) {
	m := New(Options{Store: objstore.Location{URL: "s3://shared/new"}})
	m.Join(Cluster{Self: "1", Members: roster{}, Status: func() placement.Status { return placement.Status{} }})
	for group, want := range [][]string{{"2", "3"}, {"2", "3", "4"}} {
		if got := m.Peers.Holders(coldobject.ID{Group: uint32(group), Object: 1}.Key()); !slices.Equal(got, want) {
			t.Errorf("group %d: %v, want %v", group, got, want)
		}
	}
}

// noGroups is the catalog of a member that has checked all its groups.
type noGroups struct{ peerstore.Catalog }

func (noGroups) Prefixes() []string { return nil }

// The members that do not answer may still be migrating their objects to the store that the joining
// one uses.
func TestAJoiningMemberThatReachesNoMemberIsNotComplete(t *testing.T) {
	const url = "s3://shared/new"
	for _, row := range []struct {
		state     membership.State
		reachable bool
		complete  bool
	}{{membership.Active, true, true}, {membership.Active, false, false}, {membership.Joining, true, false}} {
		members := make([]placement.MemberStatus, 3)
		members[0].ID, members[0].State, members[0].Reachable = "5", membership.Joining, true
		members[1].ID, members[1].State = "1", membership.Active
		members[2].ID, members[2].State, members[2].Reachable, members[2].Cold.Store = "2", row.state, row.reachable, url
		m := New(Options{Store: objstore.Location{URL: url}})
		m.Join(Cluster{Self: "5", Members: roster{}, Status: func() placement.Status { return placement.Status{Members: members} }})
		m.Peers.node.Groups = func() int { return 3 }
		m.Peers.mirror.Store(peerstore.NewMirror(peerstore.MirrorOptions{Catalog: noGroups{}}))
		if got := m.Peers.Report(); got.Complete() != row.complete {
			t.Errorf("%+v: it reports %+v", row, got)
		}
	}
}
