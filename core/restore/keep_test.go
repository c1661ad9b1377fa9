package restore_test

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/node"
	"ursula/core/objstore"
	"ursula/core/restore"
	"ursula/core/storage/vfs/faultfs"
	"ursula/integration/lib/testtier"
)

// rewrite deletes the streams from 30 on. The node then moves the bytes of the others to new
// objects, and deletes the old ones.
func rewrite(t *testing.T, n *node.Node) {
	t.Helper()
	for i := 30; i < 45; i++ {
		if err := n.Delete(t.Context(), name(i)); err != nil {
			t.Error(err)
		}
	}
	node.NewScrubber(n).Objects()
	time.Sleep(5 * time.Minute)
}

// beforeRewrite returns a node with a checkpoint of the streams that checkKept and rewrite expect.
func beforeRewrite(t *testing.T, s shared, disk *faultfs.FS) *node.Node {
	t.Helper()
	o := s.options(t, disk)
	o.CheckpointGrace = time.Minute
	n := open(t, o)
	for i := range 45 {
		create(t, n, i)
	}
	checkpoint()
	return n
}

// An older copy of the store lacks a stream of the survivor, and may have bytes that no proof
// reaches.
func TestARecoveryThatLacksObjectsKeepsTheStoresRoots(t *testing.T) {
	testtier.Large(t)
	synctest.Test(t, func(t *testing.T) {
		bucket, disk := faultfs.New(), faultfs.New()
		s := on(t, bucket)
		n := beforeRewrite(t, s, disk)
		older := bucket.KillClone()
		create(t, n, 45)
		checkpoint()
		rewrite(t, n)
		// The log has the bytes too.
		if err := node.NewScrubber(n).Journal(t.Context()); err != nil {
			t.Fatal(err)
		}
		closeNode(t, n)
		for key, content := range contentsOf(t, s) {
			if !strings.HasSuffix(key, ".cold") {
				continue
			}
			if err := s.Put(t.Context(), key, []byte(content[:10])); err != nil {
				t.Fatal(err)
			}
		}
		for kind, places := range map[string][]objstore.Store{"missing": nil, "found damaged while they are copied": {s}} {
			copied := on(t, older.KillClone())
			o := restore.Options{Node: copied.options(t, faultfs.New()), Survivors: []restore.Survivor{survivor(t, disk.KillClone(), places...)}, Partial: true}
			report, err := restore.Restore(t.Context(), copied, o)
			if err != nil || len(report.Losses) == 0 || report.Kept == "" {
				t.Fatalf("objects are %s: %+v, %v", kind, report, err)
			}
			o.Node.CheckpointGrace = time.Minute
			n = open(t, o.Node)
			time.Sleep(10 * time.Minute)
			closeNode(t, n)
			n = restored(t, copied, restore.Options{Backup: report.Kept, To: newShared(t)})
			checkKept(t, n)
			closeNode(t, n)
		}
	})
}
