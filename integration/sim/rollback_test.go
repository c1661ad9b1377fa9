package sim

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"path"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"ursula/control/membership/rollback"
	"ursula/core/cold/manifest"
	"ursula/core/node/datadir"
	"ursula/core/node/replica"
	"ursula/core/storage/vfs"
	"ursula/core/storage/vfs/faultfs"
	"ursula/core/stream"
)

// The scenarios of this file start nodes on files that lack acknowledged appends.
// lossclients_test.go has the clients, and what they demand.

// A setback is a way in which nodes lose what they have acknowledged. Calling it marks the state to
// return to. lose ends the nodes, and leaves them with files of that state.
type setback func(s *scene, nodes []*Server) (lose func())

const lastFrame = "LastFrame"

func setbacks() map[string]setback {
	return map[string]setback{
		"Copy":       copies(func(*Server) *Disk { return faultfs.New() }),
		"CopiedBack": copies((*Server).FS),
		"Snapshot":   snapshots,
		"JournalEnd": damage(func(frames []int, before int) int { return frames[before] }),
		lastFrame:    damage(func(frames []int, _ int) int { return frames[len(frames)-1] }),
	}
}

// copies copies the files of stopped nodes, and later writes them to the target disk. As with
// `rsync --inplace --delete`, the files that exist there keep their inodes. Empty
// directories are not copied.
func copies(target func(*Server) *Disk) setback {
	return func(s *scene, nodes []*Server) func() {
		saved := map[*Server]map[string][]byte{}
		stopTogether(nodes)
		for _, n := range nodes {
			saved[n] = Files(n.FS(), dataDir)
		}
		s.restartEnded()
		return func() {
			stopTogether(nodes)
			for _, n := range nodes {
				disk := target(n)
				for name := range Files(disk, dataDir) {
					if _, copied := saved[n][name]; !copied {
						s.must(disk.Remove(name))
					}
				}
				for name, content := range saved[n] {
					s.must(overwrite(disk, name, content))
				}
				n.SetFS(disk)
			}
		}
	}
}

func stopTogether(nodes []*Server) {
	var stopping sync.WaitGroup
	for _, n := range nodes {
		stopping.Go(n.Stop)
	}
	stopping.Wait()
}

func overwrite(disk *Disk, name string, content []byte) error {
	if err := vfs.MakeDir(disk, path.Dir(name)); err != nil {
		return err
	}
	f, err := disk.Create(name)
	if err != nil {
		return err
	}
	_, err = f.WriteAt(content, 0)
	return errors.Join(err, f.Sync(), f.Close(), disk.SyncDir(path.Dir(name)))
}

// snapshots takes disk snapshots of running nodes.
func snapshots(s *scene, nodes []*Server) func() {
	saved := map[*Server]*Disk{}
	for _, n := range nodes {
		saved[n] = n.FS().CrashClone(s.Plan.Rand("snapshot of " + n.ID))
	}
	return func() {
		for _, n := range nodes {
			n.SetFS(saved[n])
		}
	}
}

// damage kills nodes, and garbles their journals from the body of one frame on. choose gets the
// positions of all frames, and how many there were at the mark.
func damage(choose func(frames []int, before int) int) setback {
	return func(s *scene, nodes []*Server) func() {
		before := map[*Server]int{}
		var removals []func() bool
		for _, n := range nodes {
			_, frames, _ := openSegment(n.FS())
			before[n] = len(frames)
			// Every few seconds a member stores what its peers have acknowledged, and would refuse
			// them.
			removals = append(removals, n.addDiskFault(diskFault{of: writes, files: "acknowledged.json", hang: true}))
		}
		return func() {
			for _, n := range nodes {
				n.Kill()
			}
			for i, n := range nodes {
				removals[i]()
				disk := n.FS()
				name, frames, end := openSegment(disk)
				content, from := Files(disk, dataDir)[name], choose(frames, before[n])+frameHeader
				copy(content[from:], bytes.Repeat([]byte{0xa5}, end-from))
				s.must(overwrite(disk, name, content))
				n.SetFS(disk)
			}
		}
	}
}

// openSegment returns the segment that a journal of one shard writes to, the positions of its
// frames, and their end.
func openSegment(disk *Disk) (name string, frames []int, end int) {
	const segmentHeader = 64
	files := Files(disk.KillClone(), datadir.JournalPath(dataDir))
	for _, name := range slices.Backward(slices.Sorted(maps.Keys(files))) {
		content := files[name]
		for end = segmentHeader; isSegment(name) && bytes.HasPrefix(content[end:], []byte(frameMagic)); {
			frames = append(frames, end)
			end += frameHeader + int(binary.LittleEndian.Uint32(content[end+24:]))
		}
		if len(frames) > 0 { // the later ones are spares
			return name, frames, end
		}
	}
	return "", nil, 0
}

// TestLostOffsetsAreNeverReused sets a standalone node back, or all members of a cluster. The
// cluster's edge keeps running.
func TestLostOffsetsAreNeverReused(t *testing.T) {
	for name, mark := range setbacks() {
		for _, nodes := range []int{1, 3} {
			t.Run(fmt.Sprintf("%s/nodes=%d", name, nodes), func(t *testing.T) {
				p := scenePlan(nodes)
				p.Edges, p.Config.Groups = nodes/3, 2
				play(t, p, func(s *scene) {
					c := newLossClients(s, slices.Concat(s.namesIn(0, "plain", 1), s.namesIn(1, "plain", 1)))
					lose := mark(s, s.Nodes())
					if name == lastFrame {
						c.writeOneToLose()
					} else {
						c.writeToLose()
					}
					lose()
					s.must(s.Start(context.Background()))
					c.check()
				})
			})
		}
	}
}

// TestLostOffsetsAreNeverReusedInASplit sets all members back to snapshots from a step of a split.
// The lost appends were partly in the new group.
func TestLostOffsetsAreNeverReusedInASplit(t *testing.T) {
	// The first split of such a cluster moves all streams of group 0 to the parent.
	const groups, parent, child = 4, 4, 5
	for name, reached := range map[string]func(*replica.Group) bool{
		"Planned": func(*replica.Group) bool { return true },
		"Begun":   func(g *replica.Group) bool { return g.Engine.Replica().Child() != nil },
		"Opened":  func(g *replica.Group) bool { return g.ID == child },
	} {
		t.Run(name, func(t *testing.T) {
			p := scenePlan(4)
			p.Edges, p.PerNode, p.Config.Groups, p.Config.Cold.Store.URL = 1, 1, groups, StoreURL
			play(t, p, func(s *scene) {
				var planned, complete atomic.Bool
				awaitSplit := func() {
					s.await(func() error {
						if !complete.Load() {
							return errors.New("the split has not ended")
						}
						return nil
					})
				}
				s.logged.Store(new(func(line []byte) {
					if bytes.Contains(line, []byte(`"group splits"`)) {
						s.splitting.Store(false)
						planned.Store(true)
					} else if bytes.Contains(line, []byte(`"split is complete"`)) {
						complete.Store(true)
					}
				}))
				awaitSplit()
				c := newLossClients(s, s.namesIn(0, "plain", 4))
				planned.Store(false)
				complete.Store(false)
				s.splitting.Store(true)
				for !planned.Load() || !slices.ContainsFunc(s.watch.openReplicas(), reached) {
					time.Sleep(time.Millisecond)
				}
				// A store that is ahead of the snapshots would refuse them.
				resume := s.AddStoreFault(func(r StoreRequest) StoreFault { return StoreFault{Refuse: r.Write} })
				lose := snapshots(s, s.Nodes())
				time.Sleep(2 * time.Second)
				c.writeToLose()
				lose()
				if resume(); complete.Load() {
					s.must(errors.New("the split has ended before the setback"))
				}
				s.must(s.Start(context.Background()))
				c.checkOffsets()
				awaitSplit()
				c.check()
				// A new incarnation tells the stream's group.
				for _, group := range []uint64{parent, child} {
					if !slices.ContainsFunc(c.streams, func(l *lossStream) bool { return incarnationIn(l.tail())%stream.MaxGroups == group }) {
						s.must(fmt.Errorf("no stream was renewed in group %d", group))
					}
				}
				s.must(s.CompareReplicas())
			})
		})
	}
}

// openReplicas returns the replicas of all nodes that run.
func (w *watch) openReplicas() (all []*replica.Group) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, m := range w.machines {
		if m.open != nil {
			all = append(all, m.open()...)
		}
	}
	return slices.DeleteFunc(all, func(g *replica.Group) bool { return g.Engine == nil })
}

// TestANodeBehindItsStoreIsRefused sets a standalone node back to before its last checkpoint.
func TestANodeBehindItsStoreIsRefused(t *testing.T) {
	for _, name := range []string{"Copy", "CopiedBack", "Snapshot"} {
		t.Run(name, func(t *testing.T) {
			p := scenePlan(1)
			p.Config.Groups, p.Config.Cold.Store.URL, p.Config.Cold.Interval = 1, StoreURL, time.Second
			play(t, p, func(s *scene) {
				s.write(1)
				lose := setbacks()[name](s, s.Nodes())
				s.write(1)
				time.Sleep(5 * p.Config.Cold.Interval)
				lose()
				s.requireRefusedStart(s.Nodes()[0], manifest.ErrBehind)
			})
		})
	}
}

// TestAMemberBehindItsPeersIsRefused sets one follower back. Its peers change no incarnation.
func TestAMemberBehindItsPeersIsRefused(t *testing.T) {
	for name, mark := range setbacks() {
		t.Run(name, func(t *testing.T) {
			p := scenePlan(3)
			p.Config.Groups = 1
			play(t, p, func(s *scene) {
				first, follower := s.incarnations(), s.others(s.leader())[0]
				lose := mark(s, []*Server{follower})
				s.write(1)
				time.Sleep(scenePause) // until it has acknowledged that too
				lose()
				s.requireRefusedStart(follower, rollback.ErrRolledBack)
				s.requireWritten()
				if now := s.incarnations(); now != first {
					s.must(fmt.Errorf("the incarnations are%s, want%s", now, first))
				}
			})
		})
	}
}

func (s *scene) requireRefusedStart(n *Server, want error) {
	n.Start()
	if err := n.AwaitReady(context.Background()); !errors.Is(err, want) {
		s.must(fmt.Errorf("the start of %s ends with %v, want: %v", n, err, want))
	}
}
