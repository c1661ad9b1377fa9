package recovery

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"ursula/integration/sim"
)

// action is a failure or a mistake, and what the operator does about it. It starts and ends with a
// verified cluster in which all nodes have everything.
type action struct {
	name    string
	run     func(*history)
	cluster bool // needs three nodes
	s3      bool // needs a store
}

func actions() []action {
	return []action{
		{name: "recover from one survivor", run: (*history).recoverFromOne},
		{name: "recover from several directories", run: (*history).recoverFromSeveral, cluster: true},
		{name: "restore after a kill", run: (*history).restoreAfterKill, s3: true},
		{name: "restore after a clean stop", run: (*history).restoreAfterStop, s3: true},
		{name: "restore a named backup", run: (*history).restoreBackup, s3: true},
		{name: "rotate backups", run: (*history).rotateBackups, s3: true},
		{name: "put an old disk back", run: (*history).putOldDiskBack},
		{name: "put all old disks back", run: (*history).putAllOldDisksBack, cluster: true, s3: true},
		{name: "forget --cold", run: (*history).forgetCold, s3: true},
		{name: "restore the live store", run: (*history).restoreLiveStore, s3: true},
		{name: "force a takeover", run: (*history).forceTakeover, s3: true},
	}
}

func (a action) fits(s shape) bool { return (s.nodes > 1 || !a.cluster) && (s.s3 || !a.s3) }

// recoverFromOne loses all disks but one under load. The survivor may have been cut off before.
func (h *history) recoverFromOne() {
	survivor, w := h.shuffled()[0], h.load()
	w.perform(20)
	if h.nodes > 1 && h.coin() {
		h.isolate(w, survivor)
	}
	old := h.crash(w)
	h.recoverFrom(old.of(survivor), h.onDisks(old.of(survivor)), h.force()...)
	h.grow(old)
}

// recoverFromSeveral recovers from a node that was cut off, one that was not, and perhaps an old
// copy of the third. Two of three directories have every acknowledged write between them.
func (h *history) recoverFromSeveral() {
	nodes := h.shuffled()
	var dirs []*sim.Disk
	if h.coin() {
		dirs = append(dirs, h.copyDisk(nodes[2]))
	}
	w := h.load()
	w.perform(20)
	h.isolate(w, nodes[0])
	old := h.crash(w)
	dirs = append(dirs, old.of(nodes[:2]...)...)
	h.random.Shuffle(len(dirs), func(i, j int) { dirs[i], dirs[j] = dirs[j], dirs[i] })
	h.recoverFrom(dirs, h.acknowledged(), h.force()...)
	h.grow(old)
}

// isolate cuts a node off under load. It stays behind as a follower, and as a leader it keeps
// entries that are never committed. The store may get ahead of it.
func (h *history) isolate(w *workload, node *sim.Server) {
	others := slices.DeleteFunc(h.living(), func(n *sim.Server) bool { return n == node })
	w.begin(5)
	h.faults = append(h.faults, h.cluster.Isolate(node))
	w.use(clientsOf(others))
	w.perform(10)
	if h.s3 && h.coin() {
		h.checkpoint()
	}
	h.count(cutOff, 1)
}

// crash kills all nodes under load, after a time without checkpoints, and returns their
// directories.
func (h *history) crash(w *workload) disks {
	if h.s3 {
		h.faults = append(h.faults, h.cluster.AddStoreFault(func(r sim.StoreRequest) sim.StoreFault {
			return sim.StoreFault{Refuse: r.Write && strings.Contains(r.Key, "root.json")}
		}))
	}
	w.begin(20 + h.random.IntN(20))
	for _, node := range h.shuffled() {
		node.Kill()
	}
	w.abort()
	return h.takeDisks()
}

// force has the flag that skips the wait for the heartbeat of a killed cluster.
func (h *history) force() []string {
	if !h.s3 {
		return nil
	}
	return []string{"--force"}
}

func (h *history) restoreAfterKill() {
	w := h.load()
	w.perform(20)
	h.checkpoint()
	old := h.crash(w)
	h.restore(h.model.outcomes(), h.force()...)
	h.grow(old)
}

func (h *history) restoreAfterStop() {
	h.work(30)
	h.stopAll()
	old := h.takeDisks()
	h.restore(h.acknowledged())
	h.grow(old)
}

func (h *history) createBackup() {
	h.model.backups++
	b := backup{name: fmt.Sprint("backup-", h.model.backups), has: h.acknowledged()}
	h.must(h.cluster.CreateBackup(b.name))
	h.backups = append(h.backups, b)
}

// restoreBackup goes back to a backup, which may be of an earlier cluster, in place or in another
// store.
func (h *history) restoreBackup() {
	if len(h.backups) == 0 {
		h.createBackup()
	}
	h.work(30)
	h.stopAll()
	old, b := h.takeDisks(), h.backups[h.random.IntN(len(h.backups))]
	h.requireStoreUnchanged(func() {
		_, _, err := h.cluster.Restore(h.first, h.store, "--backup", "no-such-backup")
		h.refused("no-such-backup", err)
	})
	if h.coin() {
		h.restore(b.has, "--backup", b.name)
	} else {
		h.restoreElsewhere(b)
	}
	h.grow(old)
}

func (h *history) restoreElsewhere(b backup) {
	h.stores++
	to := fmt.Sprint("s3://simulation/store-", h.stores)
	h.requireStoreUnchanged(func() {
		disk, report, err := h.cluster.Restore(h.first, h.store, "--backup", b.name, "--to", to, "--promote")
		h.must(err)
		h.store, h.backups = to, nil
		h.startFirst(disk, b.has, report)
	})
}

// rotateBackups keeps the two newest backups. The older one must still restore after the store has
// had time to delete what the others needed.
func (h *history) rotateBackups() {
	for range 3 {
		h.createBackup()
		h.work(20)
		for ; len(h.backups) > 2; h.backups = h.backups[1:] {
			h.must(h.cluster.DeleteBackup(h.backups[0].name))
		}
	}
	h.checkpoint()
	h.verifyIntact()
	h.stopAll()
	h.must(h.cluster.VerifyStore(h.store))
	old := h.takeDisks()
	h.restore(h.backups[0].has, "--backup", h.backups[0].name)
	h.grow(old)
}

// copyDisk copies the disk of a node between a kill and a restart.
func (h *history) copyDisk(node *sim.Server) *sim.Disk {
	node.Kill()
	copied := node.FS().KillClone()
	h.start(node)
	return copied
}

// putOldDiskBack replaces a directory with an earlier copy of it.
func (h *history) putOldDiskBack() {
	node, atCopy := h.shuffled()[0], h.acknowledged()
	copied := h.copyDisk(node)
	h.work(30)
	h.verifyIntact()
	switch {
	case h.nodes > 1: // the peers know better, and the node is replaced
		node.SetFS(copied)
		h.startRefused(node, "data directory")
		h.replace(node)
	case h.s3: // the store knows better, and has the newest state
		h.stopAll()
		node.SetFS(copied)
		h.requireStoreUnchanged(func() {
			h.startRefused(node, "must not serve")
			h.startRefused(node, "must not serve")
		})
		h.recoverFrom(h.takeDisks().of(node), h.acknowledged())
		h.grow(nil)
	default: // nobody knows, so the operator recovers from the copy as the manual says
		h.takeDisks()
		h.recoverFrom([]*sim.Disk{copied}, atCopy)
		h.grow(nil)
	}
}

// putAllOldDisksBack rolls all members back together, so that only the store knows better.
func (h *history) putAllOldDisksBack() {
	nodes, copies := h.cluster.Nodes(), disks{}
	h.killAll()
	for _, node := range nodes {
		copies[node] = node.FS().KillClone()
	}
	h.startAll()
	h.work(30)
	h.stopAll()
	h.requireStoreUnchanged(func() {
		for _, node := range nodes {
			node.SetFS(copies[node])
			node.Start()
		}
		h.await("a majority has refused to serve", func() bool {
			if slices.ContainsFunc(nodes, serves) {
				h.t.Fatalf("a node serves from an old disk")
			}
			return len(h.living()) <= 1
		})
		h.killAll()
	})
	old := h.takeDisks()
	h.recoverFrom(old.of(h.shuffled()...), h.acknowledged())
	h.grow(old)
}

func serves(node *sim.Server) bool {
	ctx, cancel := context.WithTimeout(context.Background(), time.Millisecond)
	defer cancel()
	return node.AwaitReady(ctx) == nil
}

// replace gives a member an empty disk.
func (h *history) replace(node *sim.Server) {
	node.Wipe()
	h.must(h.cluster.RemoveMember(node))
	h.must(h.cluster.AddMember(node))
	h.must(h.cluster.AwaitHealthy())
	h.work(20)
	h.verifyIntact()
}

// forgetCold starts the nodes without the flag that names their store.
func (h *history) forgetCold() {
	h.work(20)
	h.stopAll()
	h.requireStoreUnchanged(func() {
		for _, node := range h.cluster.Nodes() {
			node.Config.Cold.Store.URL = ""
			h.startRefused(node, "start with --cold")
		}
	})
	for _, node := range h.cluster.Nodes() {
		h.configure(node, h.peers()...)
	}
	h.startAll()
	h.work(20)
	h.verifyIntact()
}

// restartWithDefaultGrace lets a restore read the store beside the cluster. With the short grace
// period of the plan, objects would be deleted under a slow reader.
func (h *history) restartWithDefaultGrace() {
	h.stopAll()
	for _, node := range h.cluster.Nodes() {
		node.Config.Cold.Grace = time.Hour
		node.Start()
		h.configure(node, h.peers()...)
	}
	h.startAll()
}

// restoreLiveStore aims restore and recover at a cluster that runs.
func (h *history) restoreLiveStore() {
	h.restartWithDefaultGrace()
	identity := func() []byte {
		objects, err := h.cluster.Objects(h.store)
		h.must(err)
		return objects["identity.json"]
	}
	w, before, live := h.load(), identity(), h.shuffled()[0].FS()
	w.begin(5)
	_, _, err := h.cluster.Restore(h.first, h.store)
	h.refused("a running cluster uses the store", err)
	// A simulated lock has no file, and the command looks for that first.
	_, err = live.Create("/data/LOCK")
	h.must(err)
	_, err = h.cluster.Ctl(live, "recover", "--data", "/data", "--into", "/new")
	h.refused("stop its node first", err)
	if len(sim.Files(live, "/new")) > 0 || before == nil || !bytes.Equal(before, identity()) {
		h.t.Fatalf("a refused command has created a directory, or changed the store's identity")
	}
	w.perform(20)
	w.abort()
	h.verifyIntact()
}

// forceTakeover takes the store from a cluster under load. Its nodes stop by themselves, and their
// directories have everything that they acknowledged, also if the other cluster has served
// meanwhile.
func (h *history) forceTakeover() {
	h.restartWithDefaultGrace()
	w := h.load()
	w.perform(10)
	h.checkpoint()
	w.begin(5)
	usurper, report, err := h.cluster.Restore(h.first, h.store, "--force")
	h.must(err)
	w.allow(20)
	h.await("the nodes stop by themselves", func() bool { return len(h.living()) == 0 })
	w.abort()
	h.startRefused(h.shuffled()[0], "must not serve")
	fenced, inStore := h.takeDisks(), h.model.outcomes()
	dirs, flags := fenced.of(h.shuffled()...), h.force()
	onDisks := h.acknowledged()
	if h.coin() {
		h.diverge(usurper, inStore, report)
		h.requireStoreUnchanged(func() {
			_, _, err := h.cluster.Recover(h.first, dirs)
			h.refused("diverged", err)
		})
		flags = []string{"--prefer", sim.OldDir(0)}
	}
	h.recoverFrom(dirs, onDisks, flags...)
	h.grow(fenced)
}

// diverge lets the cluster of a takeover acknowledge writes, and stops it.
func (h *history) diverge(disk *sim.Disk, allowed outcomes, report string) {
	h.startFirst(disk, allowed, report)
	h.work(20)
	h.stopAll()
	h.takeDisks()
	h.count(diverged, 1)
}
