package sim

import (
	"bytes"
	"cmp"
	"fmt"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"ursula/cmd/ursula/config"
	"ursula/cmd/ursula/server"
	"ursula/core/base/invariants"
	"ursula/core/node"
	"ursula/core/node/datadir"
	"ursula/core/node/replica"
	"ursula/core/storage/vfs/faultfs"
)

// watch checks the rules of Raft and of the object stores inside the servers, throughout a
// simulation. A violation seldom reaches a client, because that takes several more faults at the
// right moments. It looks at what the nodes write (watchjournal.go), send (watchframes.go), have in
// memory (watchreplicas.go), and publish or delete (watchobjects.go).
//
// It takes no simulated time, and is not affected by faults.
type watch struct {
	cluster *Cluster
	fail    func(error)
	failed  atomic.Int32 // findings so far
	objects objectWatch
	// healthy reports whether a node belongs to a majority that nothing disturbs. It is nil if the
	// test does not say.
	healthy atomic.Pointer[func(*Server) bool]

	// mu is taken under a server's mutex and under the network's, so its holder takes neither.
	mu        sync.Mutex
	machines  map[netip.Addr]*machine
	histories map[string]*history // by the id of a cluster, or of a standalone node's directory
	newest    *history
}

// machine is what the watch knows of one disk, and of the process that runs on it.
type machine struct {
	server  *Server
	disk    *faultfs.FS // disk of the last process
	history *history    // nil until a process has needed it
	current bool        // history is that of the last process
	groups  map[uint32]*storedGroup
	frames  map[[frameHeader]byte]bool // the headers of all that were written

	// open returns the replicas of the process; nil unless one has opened them.
	open     func() []*replica.Group
	replicas []*watchedReplica
}

// history is what all nodes of one cluster have done. A restore or a recovery begins another.
type history struct {
	groups map[uint32]*groupHistory
	// rolledBack is set after a disk rollback on any node. Its replicas may then repeat terms and
	// indexes.
	rolledBack bool
}

// groupHistory is what all replicas of one group have done.
type groupHistory struct {
	leaders map[uint64]*Server // by term
	entries map[entryID]uint32 // checksums
	// committed has the terms of committed commands, by index. Other entries have 0.
	committed map[uint64]uint64
	// members has the configuration entries that any node has written, by index. They are "" unless
	// known to be committed.
	members map[uint64]string
	first   string // the members before any of those entries; "" if unknown

	applied uint64   // the highest of any replica
	agreed  uint64   // the highest commit index of a replica without an uncommitted configuration
	voters  []string // voters of the replica that set agreed
}

type entryID struct{ index, term uint64 }

// These statistics show that each check has had data to examine.
const (
	watchedEntries   = "watch/entries compared"
	watchedVotes     = "watch/votes checked after a restart"
	watchedFrames    = "watch/terms in messages"
	watchedCommits   = "watch/committed entries compared"
	watchedMembers   = "watch/members compared with the log"
	watchedHealthy   = "watch/voters of healthy replicas compared"
	watchedRoots     = "watch/new roots"
	watchedBackups   = "watch/parts of complete backups"
	watchedDeletions = "watch/deletions compared with documents"
	watchedLocal     = "watch/deletions in data directories"
	watchedStates    = "watch/states compared with the stores"
)

func watchStatistics() []string {
	return []string{
		watchedEntries, watchedVotes, watchedFrames, watchedCommits, watchedMembers, watchedHealthy,
		watchedRoots, watchedBackups, watchedDeletions, watchedLocal, watchedStates,
	}
}

func newWatch(c *Cluster) *watch {
	w := &watch{cluster: c, fail: c.Fail, machines: make(map[netip.Addr]*machine), histories: make(map[string]*history)}
	w.objects.watch = w
	c.network.sent = w.sent
	return w
}

// failf reports a violation. Only the first 20 are reported, because most persist and would be
// found repeatedly.
func (w *watch) failf(format string, args ...any) {
	if w.failed.Add(1) <= 20 {
		w.fail(fmt.Errorf(format, args...))
	}
}

// attach connects a process to the watch, before it runs.
func (w *watch) attach(p *process, settings config.Config, env *server.Environment) {
	s := p.server
	if s.edge {
		return
	}
	p.ifAlive(func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		m := w.machine(s)
		m.disk, m.current = p.disk.FS, false
	})
	p.disk.wrote = func(segment string, data []byte) { p.ifAlive(func() { w.wrote(s, segment, data) }) }
	p.disk.synced = func(segment string) { p.ifAlive(func() { w.synced(s, segment) }) }
	w.objects.attach(p, settings.Cold.Store.URL, env)
	env.Opened = func(n *node.Node) { w.opened(p, n.ReplicaSet().All) }
}

// opened begins to poll the replicas of a process.
func (w *watch) opened(p *process, replicas func() []*replica.Group) {
	p.ifAlive(func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		w.machine(p.server).open = replicas
	})
	go w.poll(p)
}

const (
	pollEvery = 200 * time.Millisecond
	// statePolls is the number of polls after which the groups' states are compared with the
	// stores, if no deletion prompts that.
	statePolls = 25
)

// poll looks at the replicas of a process until it ends.
func (w *watch) poll(p *process) {
	for i := 1; !p.dead.Load(); i++ {
		isHealthy := w.healthy.Load()
		healthy := isHealthy != nil && (*isHealthy)(p.server)
		p.ifAlive(func() {
			w.mu.Lock()
			defer w.mu.Unlock()
			w.checkReplicas(w.machine(p.server), healthy)
		})
		if i%statePolls == 0 {
			w.objects.checkStates(p.server)
		}
		time.Sleep(pollEvery)
	}
}

// logged fails if a server's own checks have found something. They log whenever a counter leaves 0.
func (w *watch) logged(s *Server, line []byte) {
	if bytes.Contains(line, []byte(invariants.Violated)) {
		w.failf("%s reports: %s", s, bytes.TrimSpace(line))
	}
}

// ended checks the disk after a process has exited.
func (w *watch) ended(s *Server, left *faultfs.FS) {
	w.mu.Lock()
	defer w.mu.Unlock()
	m := w.machine(s)
	w.noteApplied(m)
	m.open, m.replicas = nil, nil
	w.checkDisk(m, left)
}

// replaced is called when a server gets another disk.
func (w *watch) replaced(s *Server, disk *faultfs.FS) {
	w.mu.Lock()
	defer w.mu.Unlock()
	delete(w.machines, s.ip)
	key := historyOn(disk)
	if h := w.histories[key]; h != nil {
		h.rolledBack = true
	}
	if key != "" {
		w.objects.forgiveLosses()
	}
}

func (w *watch) machine(s *Server) *machine {
	return getOrAdd(&w.machines, s.ip, func() *machine { return &machine{server: s, frames: make(map[[frameHeader]byte]bool)} })
}

// historyOn returns the key of a data directory's history, or "" if it has none.
func historyOn(disk *faultfs.FS) string {
	id, err := datadir.Inspect(disk.KillClone(), dataDir) // a clone has no faults
	if err != nil {
		return ""
	}
	return cmp.Or(id.Cluster, id.Disk)
}

// history returns the history to which a machine's process adds. A node knows its cluster before it
// opens a group.
func (w *watch) history(m *machine) *history {
	if !m.current {
		m.current = true
		if key := historyOn(m.disk); key != "" || m.history == nil {
			m.history = getOrAdd(&w.histories, cmp.Or(key, m.server.ID), func() *history {
				w.newest = new(history)
				return w.newest
			})
		}
	}
	return m.history
}

// group returns the history of one of a machine's groups. After a rollback it is empty, so nothing
// contradicts it.
func (w *watch) group(m *machine, id uint32) *groupHistory {
	empty := func() *groupHistory {
		return &groupHistory{
			leaders: map[uint64]*Server{}, entries: map[entryID]uint32{}, committed: map[uint64]uint64{}, members: map[uint64]string{},
		}
	}
	if h := w.history(m); !h.rolledBack {
		return getOrAdd(&h.groups, id, empty)
	}
	return empty()
}

// leads notes that a node acts as the leader of a term.
func (w *watch) leads(m *machine, group uint32, term uint64) {
	h := w.group(m, group)
	if other := h.leaders[term]; other != nil && other != m.server {
		w.failf("%s and %s both lead group %d in term %d", other, m.server, group, term)
	}
	h.leaders[term] = m.server
}

func getOrAdd[K comparable, V any](m *map[K]*V, key K, create func() *V) *V {
	if *m == nil {
		*m = make(map[K]*V)
	}
	if (*m)[key] == nil {
		(*m)[key] = create()
	}
	return (*m)[key]
}
