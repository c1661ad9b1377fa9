package sim

import (
	"bytes"
	"fmt"
	"net/netip"
	"path"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"ursula/core/storage/datadir"
	"ursula/core/storage/vfs/faultfs"
)

// fault is a kind of fault. inject causes it, undoes it, and reports whether it had an effect.
type fault struct {
	name   string
	needs  func(*Cluster) bool // nil: it applies to every cluster
	inject func(*incident) bool
}

func (f fault) applies(c *Cluster) bool { return f.needs == nil || f.needs(c) }

func hasPeers(c *Cluster) bool { return c.Plan.Nodes > 1 }

func hasStore(c *Cluster) bool {
	return slices.ContainsFunc(c.Nodes(), func(s *Server) bool { return s.Config.Cold.Store.Shared() })
}

// faults returns the faults of machines, disks, links and the whole object store.
func faults() []fault {
	peers, store := hasPeers, hasStore
	spareNode := func(c *Cluster) bool { return len(c.Nodes()) > 3 && c.Plan.Config.Cluster.ReplaceAfter < time.Minute }
	return []fault{
		{"kill", nil, restart((*Server).Kill)},
		{"stop", nil, restart((*Server).Stop)},
		{"power loss", nil, restart((*Server).PowerOff)},
		{"power loss of all nodes", nil, (*incident).blackout},
		{"power loss at a write", nil, trapped(nil, 40)},
		{"power loss at a vote", peers, (*incident).crashAtVote},
		{"power loss at a small file", nil, trapped(inFile(".json"), 4)},
		{"power loss at a snapshot", nil, onVictim((*incident).crashAtSnapshot)},
		{"power loss during recovery", nil, onVictim((*incident).crashInRecovery)},
		{"long absence", spareNode, onVictim((*incident).stayAway)},
		{"clock skew", func(c *Cluster) bool { return c.Plan.Skew > 0 }, onVictim((*incident).skewClock)},

		{"slow disk", nil, onVictim((*incident).slowDisk)},
		{"full disk", nil, onVictim((*incident).fillDisk)},
		{"I/O error", nil, onVictim((*incident).breakDisk)},
		{"damaged index", func(c *Cluster) bool { return len(c.Nodes()) >= 3 }, onVictim((*incident).damageIndex)},

		{"isolation", peers, onLinks(rule{hold: true}, around(true, true))},
		{"outbound loss", peers, onLinks(rule{hold: true}, around(true, false))},
		{"inbound loss", peers, onLinks(rule{hold: true}, around(false, true))},
		{"partition", peers, onLinks(rule{hold: true}, (*incident).halves)},
		{"broken links", peers, onLinks(rule{hold: true}, (*incident).someLinks)},
		{"refused connections", peers, onLinks(rule{refuse: true}, around(true, true))},
		{"cut-off edge", func(c *Cluster) bool { return c.Plan.Edges > 0 }, onLinks(rule{refuse: true}, (*incident).edgeLinks)},
		{"slow network", nil, onLinks(rule{delay: 300 * time.Millisecond}, (*incident).machine)},
		{"stall", nil, onLinks(rule{hold: true}, (*incident).machine)},
		{"stalled connections", peers, onLinks(rule{hold: true, some: 0.3}, around(true, true))},
		{"connection resets", nil, (*incident).resetConnections},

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
		for _, s := range in.reserve(1, in.cluster.Servers()) {
			end(s)
			if err := s.Err(); err != nil && err != errKilled {
				in.cluster.Fail(fmt.Errorf("%s did not stop cleanly: %w", s, err))
			}
			time.Sleep(in.length)
		}
		return len(in.victims) > 0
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
	for end := time.Now().Add(trapWait); !fired.Load() && time.Now().Before(end); {
		in.burst()
		time.Sleep(2 * time.Second)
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

// crashAtSnapshot leaves a node little space, which makes it take snapshots, and cuts its power meanwhile.
func (in *incident) crashAtSnapshot(s *Server) bool {
	defer in.limitSpace(s, in.cluster.Plan.Config.SegmentBytes, trapWait)()
	return in.withTraps([]*Server{s}, inFile("/groups/"), 8, func() {})
}

// damageIndex kills a node, and damages the footer of each table of its index. It has no effect while a node has
// damaged files, because the operator may wipe a second disk at any time, and a repair needs one intact replica.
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
	c.mu.Lock()
	defer c.mu.Unlock()
	c.fullDisks = append(c.fullDisks, [2]time.Time{time.Now(), time.Now().Add(length)})
	return func() { d.SetFree(-1) }
}

// crashInRecovery cuts the power of a node, and again while it starts.
func (in *incident) crashInRecovery(s *Server) bool {
	pick(in.random, s.Kill, s.PowerOff)()
	time.Sleep(in.length)
	s.Start() // its goroutines may write before the trap is set, but not past their first sync
	return in.withTraps([]*Server{s}, nil, 30, func() {})
}

func (in *incident) slowDisk(s *Server) bool {
	d, stall := s.last().disk, between(in.random, 20*time.Millisecond, 4*time.Second)
	in.cluster.Logf("%s takes %v for each sync", s, stall)
	d.stall.Store(int64(stall))
	syncs := d.Count(faultfs.OpSync)
	time.Sleep(in.length)
	d.stall.Store(0)
	return d.Count(faultfs.OpSync) > syncs
}

func (in *incident) fillDisk(s *Server) bool {
	d := s.last().disk
	before, served := d.Faults(), s.last().serves()
	lift := in.limitSpace(s, pick[int64](in.random, 0, 0, 8<<10, 100<<10), in.length)
	time.Sleep(in.length)
	lift()
	if served && !s.Running() { // a start may fail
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
		time.Sleep(in.length)
		return heal()
	}
}

// anyServer draws a server. Edges are few, so they get a third of the draws.
func (in *incident) anyServer() *Server {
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

// edgeLinks selects the links between one edge and the other servers.
func (in *incident) edgeLinks() links {
	s, clients := pick(in.random, in.cluster.Edges()...), in.cluster.clients.ip
	in.cluster.Logf("%s: links of %s", in.name, s)
	return func(from, to netip.Addr) bool {
		return (from == s.ip || to == s.ip) && from != clients && to != clients
	}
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
		in.cluster.Logf("%s: %.0f%% of the requests of %v (nil: of all servers)", in.name, 100*share, only)
		remove := in.cluster.AddStoreFault(func(r StoreRequest) StoreFault {
			if only != nil && r.Server != only || in.random.Float64() > share {
				return StoreFault{}
			}
			hit = true
			return StoreFault{Delay: time.Duration(in.random.Float64() * float64(f.Delay)), Refuse: f.Refuse, LoseResponse: f.LoseResponse}
		})
		time.Sleep(2 * in.length)
		remove()
		return hit
	}
}

// hasDamage reports whether the server's disk may have flipped bits.
func (s *Server) hasDamage() bool {
	tables := s.damagedTables.Load()
	return s.rotten.Load() || tables != nil && slices.ContainsFunc(*tables, func(name string) bool {
		_, err := s.FS().Stat(name)
		return err == nil
	})
}
