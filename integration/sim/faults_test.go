package sim

import (
	"bytes"
	"cmp"
	"fmt"
	"math/rand/v2"
	"net/netip"
	"path"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"ursula/core/cold/coldobject"
	"ursula/core/node/datadir"
	"ursula/core/storage/vfs/faultfs"
	"ursula/integration/chaos/clients"
)

// fault is a kind of fault. inject causes it, undoes it, and reports whether it had an effect.
type fault struct {
	name   string
	needs  func(*Cluster) bool // nil: it applies to every cluster
	inject func(*incident) bool
}

func (f fault) applies(c *Cluster) bool { return f.needs == nil || f.needs(c) }

func hasPeers(c *Cluster) bool { return len(c.Nodes()) > 1 }

func hasStore(c *Cluster) bool {
	return slices.ContainsFunc(c.Nodes(), func(s *Server) bool { return s.Config.Cold.Store.Shared() })
}

func hasEdgesWithStore(c *Cluster) bool { return c.Plan.Edges > 0 && hasStore(c) }

// faults returns the faults of machines, disks, links and the whole object store.
func faults() []fault {
	peers := hasPeers
	spareNode := func(c *Cluster) bool { return len(c.Nodes()) > 3 && c.Plan.Config.Cluster.ReplaceAfter < time.Minute }
	return append(nodeFaults(), []fault{
		{"power loss of all nodes", nil, (*incident).blackout},
		{"power loss at a write", nil, trapped(nil, 40)},
		{"power loss at a vote", peers, (*incident).crashAtVote},
		{"power loss at a small file", nil, trapped(inFile(".json"), 4)},
		{"power loss at a snapshot", nil, onVictim((*incident).crashAtSnapshot)},
		{"power loss during recovery", nil, onVictim((*incident).crashInRecovery)},
		{"long absence", spareNode, onVictim((*incident).stayAway)},
		{"clock skew", func(c *Cluster) bool { return c.Plan.Skew > 0 }, onVictim((*incident).skewClock)},

		{"hung edge cache", hasEdgesWithCache, (*incident).hangEdgeCache},
		{"I/O error", nil, onVictim((*incident).breakDisk)},
		{damagedIndexFault, func(c *Cluster) bool { return len(c.Nodes()) >= 3 }, onVictim((*incident).damageIndex)},

		{"partition", peers, onLinks(rule{hold: true}, (*incident).halves)},
		{"broken links", peers, onLinks(rule{hold: true}, (*incident).someLinks)},
		{cutOffFault, func(c *Cluster) bool { return c.Plan.Edges > 0 }, onLinks(rule{refuse: true}, (*incident).edgeLinks)},
		// This fault is never permanent: the end of each probation costs an election.
		{"short freezes", peers, (*incident).freezeAgainAndAgain},
		{"connection resets", nil, (*incident).resetConnections},
	}...)
}

const damagedIndexFault, cutOffFault = "damaged index", "cut-off edge"

// nodeFaults returns those faults that can be confined to one node, and can last for any time.
func nodeFaults() []fault {
	peers, store := hasPeers, hasStore
	return []fault{
		{"kill", nil, restart((*Server).Kill)},
		{"stop", nil, restart((*Server).Stop)},
		{"power loss", nil, restart((*Server).PowerOff)},
		{"crash loop", nil, onVictim((*incident).crashAgainAndAgain)},

		{"slow disk", nil, onVictim((*incident).slowDisk)},
		{"hung journal", nil, onVictim(hung(someJournalAccess))},
		{"hung disk", nil, onVictim(hung(someAccess))},
		{"hung files", nil, onVictim(hung(someFiles))},
		{"flapping disk", nil, onVictim((*incident).flapDisk)},
		{"full disk", nil, onVictim((*incident).fillDisk)},
		{"failing disk", nil, onVictim((*incident).failDisk)},

		{"isolation", peers, onLinks(rule{hold: true}, around(true, true))},
		{"outbound loss", peers, onLinks(rule{hold: true}, around(true, false))},
		{"inbound loss", peers, onLinks(rule{hold: true}, around(false, true))},
		{"broken link", peers, onLinks(rule{hold: true}, (*incident).oneLink)},
		{"refused connections", peers, onLinks(rule{refuse: true}, around(true, true))},
		{"no dialling", peers, (*incident).cannotDial},
		{"slow network", nil, onLinks(rule{delay: 300 * time.Millisecond}, (*incident).machine)},
		{"distant machine", peers, onLinks(rule{lag: 200 * time.Millisecond}, around(true, true))},
		{"stall", nil, onLinks(rule{hold: true}, (*incident).machine)},
		{"stalled connections", peers, onLinks(rule{hold: true, some: 0.3}, around(true, true))},

		{"slow store", store, onStore(StoreFault{Delay: 8 * time.Second})},
		{"store outage", store, onStore(StoreFault{Refuse: true})},
		{"lost store responses", store, onStore(StoreFault{LoseResponse: true})},
	}
}

// onVictim returns a fault that happens to one node.
func onVictim(inject func(*incident, *Server) bool) func(*incident) bool {
	return func(in *incident) bool {
		return slices.ContainsFunc(in.reserve(1, in.cluster.Nodes()), func(s *Server) bool { return inject(in, s) })
	}
}

// restart returns a fault that ends a node or an edge for a while.
func restart(end func(*Server)) func(*incident) bool {
	return func(in *incident) bool {
		victims := in.reserve(1, in.cluster.Servers())
		for _, s := range victims {
			end(s)
			if err := s.Err(); err != nil && err != errKilled {
				in.cluster.Fail(fmt.Errorf("%s did not stop cleanly: %w", s, err))
			}
			in.wait()
		}
		return len(victims) > 0
	}
}

func (in *incident) blackout() bool {
	nodes := in.cluster.Nodes()
	for _, s := range in.reserve(len(nodes), nodes) {
		s.PowerOff()
	}
	time.Sleep(in.length)
	return len(in.victims) == len(nodes)
}

// stayAway ends a node for so long that the others take its groups.
func (in *incident) stayAway(s *Server) bool {
	pick(in.random, s.Kill, s.PowerOff)()
	time.Sleep(in.cluster.Plan.Config.Cluster.ReplaceAfter + 3*time.Second + in.length/4)
	return true
}

func (in *incident) skewClock(s *Server) bool {
	s.Kill()
	s.Config.ClockOffset = pick[time.Duration](in.random, -1, 1) * in.cluster.Plan.Skew / 2
	in.cluster.Logf("%s has its clock off by %v", s, s.Config.ClockOffset)
	return true
}

// newTrap returns a trap that cuts the power within so many operations after the write that
// aim selects. The machine comes back at once, or after the incident's length.
func (in *incident) newTrap(s *Server, aim func(string, []byte) bool, within int, fired *atomic.Bool) *trap {
	down := pick(in.random, time.Millisecond, in.length)
	return &trap{aim: aim, skip: in.random.IntN(within), fire: func(op faultfs.Op, file string) {
		s.powerOff(fmt.Sprintf(" after %s of %s", op, file))
		fired.Store(true)
		in.restarts.Go(func() {
			time.Sleep(down)
			s.Start()
		})
	}}
}

// trapWait is how long a trap waits for its write.
const trapWait = 10 * time.Second

// withTraps sets a trap on each server, calls provoke, and reports whether one fired.
func (in *incident) withTraps(servers []*Server, aim func(string, []byte) bool, within int, provoke func()) bool {
	var fired atomic.Bool
	var disks []*disk
	for _, s := range servers {
		disks = append(disks, s.last().disk)
		s.last().disk.setTrap(in.newTrap(s, aim, within, &fired))
	}
	provoke()
	for end := time.Now().Add(in.scale(trapWait)); !fired.Load() && time.Now().Before(end); {
		in.burst()
		time.Sleep(in.scale(2 * time.Second))
	}
	for _, d := range disks {
		d.setTrap(nil)
	}
	in.restarts.Wait()
	return fired.Load()
}

// trapped returns a fault that cuts the power of a node at a write of its normal work.
func trapped(aim func(string, []byte) bool, within int) func(*incident) bool {
	return func(in *incident) bool {
		return in.withTraps(in.reserve(1, in.cluster.Nodes()), aim, within, func() {})
	}
}

func inFile(part string) func(string, []byte) bool {
	return func(file string, _ []byte) bool { return strings.Contains(file, part) }
}

// crashAtVote provokes elections, and cuts the power of nodes that record a term or a vote.
func (in *incident) crashAtVote() bool {
	key := []byte(pick(in.random, "CurrentTerm", "LastVote", "LastVote"))
	aim := func(_ string, data []byte) bool { return bytes.Contains(data, key) }
	return in.withTraps(in.reserve(pick(in.random, 1, 2), in.cluster.Nodes()), aim, 4, func() {
		heal := in.cluster.network.add(rule{hold: true, match: pick(in.random, around(true, true), (*incident).someLinks)(in)})
		time.Sleep(4 * time.Second)
		heal()
	})
}

// crashAtSnapshot leaves a node little space, which makes it take snapshots, and cuts its power
// meanwhile.
func (in *incident) crashAtSnapshot(s *Server) bool {
	defer in.limitSpace(s, in.cluster.Plan.Config.SegmentBytes, trapWait)()
	return in.withTraps([]*Server{s}, inFile("/groups/"), 8, func() {})
}

// damageIndex kills a node, and damages the footer of each table of its index. It has no effect
// while a node has damaged files, because the operator may wipe a second disk at any time, and a
// repair needs one intact replica.
func (in *incident) damageIndex(s *Server) (damaged bool) {
	if slices.ContainsFunc(in.cluster.Nodes(), (*Server).hasDamage) {
		return false
	}
	s.Kill()
	files, dir := s.FS(), datadir.IndexPath(s.Config.Data)
	names, _ := files.List(dir)
	var tables []string
	for _, name := range names {
		name = path.Join(dir, name)
		if size, _ := files.Stat(name); size > 0 && files.FlipBit(name, size-1, 0) == nil {
			tables, damaged = append(tables, name), true
		}
	}
	s.damagedTables.Store(&tables)
	time.Sleep(in.length / 5)
	s.Start()
	time.Sleep(in.length)
	return damaged
}

// limitSpace leaves a server so many free bytes until lift is called, after about length.
func (in *incident) limitSpace(s *Server, free int64, length time.Duration) (lift func()) {
	c, d := in.cluster, s.last().disk
	c.Logf("%s has %d bytes free", s, free)
	d.SetFree(free)
	c.noteFullDisk(length)
	return func() { d.SetFree(-1) }
}

// noteFullDisk records that reads may not renew TTLs from now on, for some time.
func (c *Cluster) noteFullDisk(length time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.fullDisks = append(c.fullDisks, [2]time.Time{time.Now(), time.Now().Add(length)})
}

// crashInRecovery cuts the power of a node, and again while it starts.
func (in *incident) crashInRecovery(s *Server) bool {
	pick(in.random, s.Kill, s.PowerOff)()
	time.Sleep(in.length)
	s.Start() // its goroutines may write before the trap is set, but not past their first sync
	return in.withTraps([]*Server{s}, nil, 30, func() {})
}

// crashAgainAndAgain ends a node whenever it has run for a few seconds.
func (in *incident) crashAgainAndAgain(s *Server) bool {
	for {
		pick(in.random, s.Kill, s.PowerOff)()
		if !sleep(in.lasting, between(in.random, 100*time.Millisecond, 5*time.Second)) {
			return true
		}
		if s.Start(); !sleep(in.lasting, between(in.random, time.Second, 15*time.Second)) {
			return true
		}
	}
}

// onDisk applies a fault to a disk until wait returns, and reports whether an operation met it.
func (in *incident) onDisk(s *Server, f diskFault, wait func()) bool {
	in.cluster.Logf("%s: %v of %s*%s*", in.name, f.of, s, f.files)
	f.first = in.shows
	remove := s.addDiskFault(f)
	wait()
	return remove()
}

func (in *incident) slowDisk(s *Server) bool {
	delay := pick(in.random, 300*time.Millisecond, between(in.random, 20*time.Millisecond, 4*time.Second))
	in.cluster.Logf("%s takes %v for each sync", s, delay)
	return in.onDisk(s, diskFault{of: syncs, delay: delay}, in.wait)
}

// hung returns a fault that stops the operations that choose draws.
func hung(choose func(*rand.Rand) (access, string)) func(*incident, *Server) bool {
	return func(in *incident, s *Server) bool {
		of, files := choose(in.random)
		return in.onDisk(s, diskFault{of: of, files: files, hang: true}, in.wait)
	}
}

func someJournalAccess(r *rand.Rand) (access, string) {
	return pick(r, syncs, syncs, writes, reads, anyAccess), datadir.JournalPath("/")
}

func someAccess(r *rand.Rand) (access, string) {
	return pick(r, syncs, writes, reads, queries, anyAccess), ""
}

// someFiles draws the snapshots, the index, the block cache, the cold objects on the disk, or the
// small files.
func someFiles(r *rand.Rand) (access, string) {
	return pick(r, syncs, writes, reads, anyAccess, anyAccess), pick(r, "/groups", datadir.IndexPath("/"), "/cache", "/cold", ".json")
}

// flapDisk lets a disk hang and recover every 20 s.
func (in *incident) flapDisk(s *Server) (met bool) {
	const period = 20 * time.Second
	hangs := pick(in.random, period/4, period/2, period*3/4)
	f := diskFault{of: pick(in.random, syncs, writes, anyAccess), hang: true}
	for {
		met = in.onDisk(s, f, func() { sleep(in.lasting, hangs) }) || met
		if !sleep(in.lasting, period-hangs) {
			return met
		}
	}
}

// failDisk fails all syncs or writes. The node may exit, and is then started again every few
// seconds.
func (in *incident) failDisk(s *Server) bool {
	met := in.onDisk(s, diskFault{of: pick(in.random, syncs, writes), err: syscall.EIO}, func() {
		for sleep(in.lasting, 5*time.Second) {
			s.Start()
		}
	})
	if met {
		pick(in.random, s.Stop, s.PowerOff)() // it may be on its way out
	}
	return met
}

// fillDisk leaves a node little or no space. In a dense plan, the node may also have to start with
// that.
func (in *incident) fillDisk(s *Server) bool {
	free, mustRun := pick[int64](in.random, 0, 0, 8<<10, 100<<10), s.last().serves()
	// A start that is under way begins again: it may have freed files already, and the limit would
	// take that space.
	if in.cluster.Plan.Dense && (!mustRun || in.random.IntN(2) == 0) {
		pick(in.random, s.Kill, s.PowerOff)()
		free, mustRun = max(free, s.spaceToStart()), true
		s.Start() // its goroutines run once this one waits
		in.cluster.Count("starts on a full disk", 1)
	}
	d := s.last().disk
	before := d.Faults()
	lift := in.limitSpace(s, free, in.length)
	// A permanent fault outlasts in.length.
	in.waitLeading(func() { in.cluster.noteFullDisk(pollEvery) })
	lift()
	if mustRun && !s.Running() {
		in.cluster.Fail(fmt.Errorf("%s exited on a full disk: %w", s, s.Err()))
	}
	return d.Faults() > before
}

// breakDisk fails one operation. The server may exit, but must start again.
func (in *incident) breakDisk(s *Server) bool {
	d := s.last().disk
	rule := faultfs.Rule{
		Op:  pick(in.random, faultfs.OpWrite, faultfs.OpSync, faultfs.OpSync, faultfs.OpRename, faultfs.OpSyncDir, faultfs.OpCreate),
		Nth: 1 + in.random.IntN(5), Short: in.random.IntN(200), Err: syscall.EIO,
	}
	in.cluster.Logf("%s fails %s number %d", s, rule.Op, rule.Nth)
	before := d.Faults()
	d.Inject(rule)
	time.Sleep(in.length)
	d.ClearRules()
	if d.Faults() == before {
		return false
	}
	pick(in.random, s.Stop, s.PowerOff)() // it may be on its way out
	return true
}

// links selects directions between machines.
type links = func(from, to netip.Addr) bool

// onLinks returns a fault that applies a rule to some links.
func onLinks(r rule, choose func(*incident) links) func(*incident) bool {
	return func(in *incident) bool {
		r := r
		r.match = choose(in)
		heal := in.cluster.network.add(r)
		if r.refuse {
			in.cluster.network.reset(r.match)
		}
		in.wait()
		return heal()
	}
}

// anyServer draws a server. Edges are few, so they get a third of the draws.
func (in *incident) anyServer() *Server {
	if s := cmp.Or(in.patient, in.target); s != nil {
		return s
	}
	if edges := in.cluster.Edges(); len(edges) > 0 && in.random.IntN(3) == 0 {
		return pick(in.random, edges...)
	}
	return pick(in.random, in.cluster.Nodes()...)
}

// around selects the links from one server to the others, those towards it, or both.
// Clients still reach it.
func around(outbound, inbound bool) func(*incident) links {
	return func(in *incident) links {
		s, clients := in.anyServer(), in.cluster.clients.ip
		in.cluster.Logf("%s: links of %s", in.name, s)
		return func(from, to netip.Addr) bool {
			return outbound && from == s.ip && to != clients || inbound && to == s.ip && from != clients
		}
	}
}

// oneLink selects the link between a server and one node, in one direction or both.
func (in *incident) oneLink() links {
	s := in.anyServer()
	peer := pick(in.random, in.cluster.others(s)...)
	if in.patient != nil {
		// Two sick nodes lose the same peer, so that each group has a voter which all can reach.
		peer = pick(in.cluster.Plan.Rand("broken link"), withoutSick(in.cluster.Nodes())...)
	}
	out, back := in.random.IntN(3) != 0, true
	if out {
		back = in.random.IntN(2) == 0
	}
	in.cluster.Logf("%s: from %s to %s: %v, back: %v", in.name, s, peer, out, back)
	return func(from, to netip.Addr) bool {
		return out && from == s.ip && to == peer.ip || back && from == peer.ip && to == s.ip
	}
}

// edgeLinks selects the links between one edge and the other servers.
func (in *incident) edgeLinks() links {
	s := pick(in.random, in.cluster.Edges()...)
	in.cluster.Logf("%s: links of %s", in.name, s)
	return in.cluster.linksOf(s)
}

// machine selects all links of one server, also those to clients.
func (in *incident) machine() links {
	s := in.anyServer()
	in.cluster.Logf("%s: all traffic of %s", in.name, s)
	return func(from, to netip.Addr) bool { return from == s.ip || to == s.ip }
}

// halves selects the links between two random sets of servers.
func (in *incident) halves() links {
	servers := in.cluster.Servers()
	in.random.Shuffle(len(servers), func(i, j int) { servers[i], servers[j] = servers[j], servers[i] })
	side := make(map[netip.Addr]int)
	for i, s := range servers {
		side[s.ip] = 1 + 2*i/len(servers)
	}
	half := (len(servers) + 1) / 2
	in.cluster.Logf("%s: %v from %v", in.name, servers[:half], servers[half:])
	return func(from, to netip.Addr) bool { return side[from]+side[to] == 3 }
}

// someLinks selects a third of the directions between servers.
func (in *incident) someLinks() links {
	chosen, servers := make(map[[2]netip.Addr]bool), in.cluster.Servers()
	var names []string
	for _, from := range servers {
		for _, to := range servers {
			if from != to && in.random.IntN(3) == 0 {
				chosen[[2]netip.Addr{from.ip, to.ip}], names = true, append(names, from.ID+">"+to.ID)
			}
		}
	}
	in.cluster.Logf("%s: %v", in.name, names)
	return func(from, to netip.Addr) bool { return chosen[[2]netip.Addr{from, to}] }
}

func (in *incident) resetConnections() (found bool) {
	match := in.machine()
	for range 3 {
		found = in.cluster.network.reset(match) || found
		time.Sleep(between(in.random, time.Millisecond, in.length))
	}
	return found
}

// onStore returns a fault of all or some requests, of all servers or of one.
func onStore(f StoreFault) func(*incident) bool {
	return func(in *incident) (hit bool) {
		only, share := pick(in.random, nil, nil, pick(in.random, in.cluster.Servers()...)), pick(in.random, 1, 0.3)
		if only = cmp.Or(in.patient, only); in.patient != nil && (share < 1 || f.Delay > 0) {
			in.cluster.Count(erraticStore, 1)
		}
		in.cluster.Logf("%s: %.0f%% of the requests of %v (nil: of all servers)", in.name, 100*share, only)
		remove := in.cluster.AddStoreFault(func(r StoreRequest) StoreFault {
			if only != nil && r.Server != only || in.random.Float64() > share {
				return StoreFault{}
			}
			hit = true
			delay := time.Duration(in.random.Float64() * float64(f.Delay))
			if _, isObject := coldobject.ParseAnyKey(r.Key); in.patient != nil && isObject && !r.Write && delay > 0 {
				in.Hindered(clients.SlowReads, time.Now().Add(delay))
			}
			return StoreFault{Delay: delay, Refuse: f.Refuse, LoseResponse: f.LoseResponse}
		})
		// The successor needs a round for the first flush, and may just have begun one.
		in.waitLeading(func() {
			in.Hindered(clients.LateFlushes, time.Now().Add(2*(roundTime+2*in.cluster.Plan.UploadTime)))
		})
		if in.patient == nil {
			time.Sleep(in.length) // requests to the store are few
		}
		remove()
		return hit
	}
}

// hasDamage reports whether the server's disk may have flipped bits.
func (s *Server) hasDamage() bool {
	tables := s.damagedTables.Load()
	return s.corrupted.Load() || tables != nil && slices.ContainsFunc(*tables, func(name string) bool {
		_, err := s.FS().Stat(name)
		return err == nil
	})
}
