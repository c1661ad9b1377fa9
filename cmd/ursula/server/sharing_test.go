package server

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"ursula/cmd/ursula/coldstore"
	"ursula/cmd/ursula/config"
	"ursula/control/placement"
	"ursula/control/stores"
	"ursula/core/restore"
	"ursula/infra/aws/s3/s3test"
	"ursula/integration/lib/harness"
)

// TestClusterMovesToS3AndComesBack restarts the nodes of a cluster one after the other, first
// with a store in S3 and then without. Every node can read everything all the time, and what
// is written on the way, too.
func TestClusterMovesToS3AndComesBack(t *testing.T) {
	t.Parallel()
	inS3 := inS3(t)
	configs := trio(t, func() config.Config { return smallHot(plain(t)) })
	servers, all := run(t, configs...), make(written)
	all.appendTo(t, clientOf(servers[0]))
	for _, store := range []coldstore.Description{inS3, {}} {
		for i := range servers {
			servers[i].end()
			configs[i].Cold.Store, configs[i].Cold.Local = store, !store.Shared()
			servers[i] = run(t, configs[i])[0]
			all.checkOn(t, fmt.Sprintf("node %d uses %s", i+1, store), servers)
			all.appendTo(t, clientOf(servers[(i+1)%3]))
			all.checkOn(t, fmt.Sprintf("node %d uses %s, and there is more", i+1, store), servers)
		}
		for _, s := range servers {
			s.stores.Wait()
		}
		if coldObjects(t, inS3) == 0 || coldFiles(t, filepath.Join(configs[0].Data, "cold")) == 0 {
			t.Errorf("all is in %s: the former store was emptied without a purge", store)
		}
		for _, s := range servers {
			purgeFormer(t, s)
		}
		all.checkOn(t, "all is in "+store.String(), servers)
		for i, k := range configs {
			if n := coldFiles(t, filepath.Join(k.Data, "cold")); (n > 0) == store.Shared() {
				t.Errorf("all is in %s: node %d has %d cold objects", store, i+1, n)
			}
		}
		if n := coldObjects(t, inS3); (n > 0) != store.Shared() {
			t.Errorf("all is in %s: %d cold objects are in S3", store, n)
		}
	}
}

func (w written) checkOn(t *testing.T, when string, servers []running) {
	t.Helper()
	for i, s := range servers {
		w.check(t, fmt.Sprintf("%s; by node %d", when, i+1), clientOf(s))
	}
}

// TestDirectoryOfAnotherNodeIsRefused would count its objects as copies of the member's own.
func TestDirectoryOfAnotherNodeIsRefused(t *testing.T) {
	t.Parallel()
	theirs, all := smallHot(plain(t)), make(written)
	all.moveTo(t, theirs)
	ours := plain(t)
	run(t, ours)[0].end() // a cluster begins with a node that was alone
	ours.Cluster.Listen = harness.Address(t, "127.0.0.1")
	ours.Cluster.Peers = config.Peers("1=" + ours.Cluster.Listen)
	ours.Cold.Store.URL = "dir:" + filepath.Join(theirs.Data, "cold")
	for range 2 {
		if err := newTestServer(ours, slog.New(slog.DiscardHandler)).run(t.Context(), io.Discard); !errors.Is(err, stores.ErrNotEmpty) {
			t.Errorf("the server ends with %v", err)
		}
	}
	all.moveTo(t, theirs)
}

// TestMemberWithoutItsStoreIsNotWhole keeps a rollout from going on with wrong settings.
func TestMemberWithoutItsStoreIsNotWhole(t *testing.T) {
	t.Parallel()
	nowhere := "http://" + harness.Address(t, "127.0.0.1")
	for i, s := range run(t, trio(t, func() config.Config {
		k := plain(t)
		k.Cold.Store = coldstore.Description{URL: "s3://bucket/prefix", Endpoint: nowhere, PathStyle: true}
		return k
	})...) {
		if cold := s.stores.Peers.Report(); cold.Complete() {
			t.Errorf("node %d says %+v", i+1, cold)
		}
	}
}

// initialMemberInS3 runs a cluster of one whose store is a mock.
func initialMemberInS3(t *testing.T) running {
	t.Helper()
	k := plain(t)
	k.Cold.Store, _ = mockStore(t, s3test.Quirks{})
	run(t, k)[0].end()
	k.Cluster.Listen, k.DrainTimeout = harness.Address(t, "127.0.0.1"), 100*time.Millisecond
	k.Cluster.NodeID, k.Cluster.Peers = "1", config.Peers("1="+k.Cluster.Listen)
	return run(t, k)[0]
}

// Members with one URL push no copies to each other. The objects that this one flushed would be in
// its store alone.
func TestANewMemberRefusesAnEmptyStoreInThePlaceOfTheSharedOne(t *testing.T) {
	t.Parallel()
	first, k := initialMemberInS3(t), plain(t)
	wrong, mock := mockStore(t, s3test.Quirks{})
	k.Cold.Store, k.DrainTimeout = wrong, first.config.DrainTimeout
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	greeted := make(greeting, 1)
	go func() {
		select {
		case <-greeted:
			stop()
		case <-ctx.Done():
		}
	}()
	err := newTestServer(add(t, "2", k, first), slog.New(slog.DiscardHandler)).run(ctx, greeted)
	if err == nil || !strings.Contains(err.Error(), "--s3-endpoint") || len(mock.Keys()) > 0 {
		t.Errorf("the server stops with %v, and wrote %v", err, mock.Keys())
	}
}

// A leader without the store deletes nothing there.
func TestAScrubNamesAStoreThatAMemberDoesNotUse(t *testing.T) {
	t.Parallel()
	first, k := initialMemberInS3(t), plain(t)
	k.DrainTimeout = first.config.DrainTimeout
	second := join(t, "2", k, first)
	if out, err := ctl(t, second, "", "scrub"); err == nil || !strings.Contains(out, "s3://bucket/p, which node 2 does not use") {
		t.Errorf("%v:\n%s", err, out)
	}
}

// A member keeps all objects of its time as a standalone node while it cannot tell that it
// continues their checkpoints.
func TestAScrubNamesCheckpointsThatAMemberKeeps(t *testing.T) {
	t.Parallel()
	k, all, dir := smallHot(plain(t)), make(written), t.TempDir()
	k.Cold.Store.URL = "dir:" + dir
	s := run(t, k)[0]
	all.appendTo(t, clientOf(s))
	s.end()
	if err := os.WriteFile(filepath.Join(dir, "g00000", "root.json"), []byte("damaged"), 0o600); err != nil {
		t.Fatal(err)
	}
	k.Cluster.Listen, k.DrainTimeout = harness.Address(t, "127.0.0.1"), 100*time.Millisecond
	k.Cluster.Peers = config.Peers("1=" + k.Cluster.Listen)
	s = run(t, k)[0]
	for name := range all {
		if reply, err := clientOf(s).Delete(t.Context(), name); err != nil || !reply.OK() {
			t.Fatalf("delete %s: %v, %v", name, reply, err)
		}
	}
	if out, err := ctl(t, s, "", "scrub"); err == nil || !strings.Contains(out, "checkpoints in the directory of node 1") {
		t.Errorf("%d objects are left; %v:\n%s", coldFiles(t, dir), err, out)
	}
}

// TestMembersInS3BringEachOtherNothing has no member push objects or look for them.
func TestMembersInS3BringEachOtherNothing(t *testing.T) {
	t.Parallel()
	inS3 := inS3(t)
	servers, all := run(t, trio(t, func() config.Config {
		k := smallHot(plain(t))
		k.Cold.Store = inS3
		return k
	})...), make(written)
	for _, s := range servers {
		for look := time.Tick(10 * time.Millisecond); !s.stores.Peers.Shares(); <-look {
		}
	}
	all.appendTo(t, clientOf(servers[0]))
	all.checkOn(t, "in S3", servers)
	for i, s := range servers {
		if cold := s.stores.Peers.Report(); cold != (placement.Cold{Store: inS3.URL}) {
			t.Errorf("node %d says %+v", i+1, cold)
		}
		if others := s.stores.Peers.Holders("g00000/0000000100000000.cold"); others != nil {
			t.Errorf("node %d brings objects to %v", i+1, others)
		}
	}
	if coldObjects(t, inS3) == 0 {
		t.Error("there are no objects")
	}
}

// A member that has copied all objects cannot make the new store restorable alone: the other
// leaders write no checkpoints there.
func TestAFormerStoreIsNeededUntilAllLeadersHaveLeftIt(t *testing.T) {
	t.Parallel()
	inS3, _ := mockStore(t, s3test.Quirks{})
	configs := trio(t, func() config.Config { return smallHot(plain(t)) })
	servers, all := run(t, configs...), make(written)
	all.appendTo(t, clientOf(servers[0]))
	for i := range servers {
		servers[i].end()
		configs[i].Cold.Store = inS3
		servers[i] = run(t, configs[i])[0]
		if i == 0 {
			harness.Await(t, func(context.Context) error {
				if servers[0].stores.SharedURL() == "" {
					return errors.New("the objects are not copied yet")
				}
				return nil
			})
			stillNeeded(t, servers[0], coldstore.Local)
		}
	}
	servers[0].stores.Wait()
	if found, err := restore.Verify(t.Context(), openStore(t, inS3)); err != nil || found.Unsaved != nil {
		t.Errorf("the new store: %v, %+v", err, found)
	}
}
