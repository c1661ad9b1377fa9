package health

import (
	"bytes"
	"context"
	"encoding/json"
	"log/slog"
	"slices"
	"time"

	"ursula/control/placement"
	"ursula/control/stores"
	"ursula/core/cold"
	"ursula/core/replication/group"
	"ursula/core/replication/raftgroup"
)

// Checkpoints are overdue after three intervals, but not within a minute.
const (
	lagIntervals = 3
	minLagLimit  = time.Minute
)

// Replicas are a node's Raft replicas.
type Replicas interface {
	Replicas() []*raftgroup.Engine
	// Replica returns nil if the node has no replica of the group.
	Replica(group uint32) *raftgroup.Engine
}

// Leaders tells who leads a group.
type Leaders interface {
	Leads(group uint32) bool
	// Leader returns "" if no leader is known.
	Leader(group uint32) string
}

// storeLag measures how far the object store is behind the node's groups. Only a leader sees its
// checkpoints complete. Followers learn of them from its reports, and a new process from the
// healthFile.
type storeLag struct {
	replicas Replicas
	leaders  Leaders
	store    *stores.Manager
	limit    time.Duration
	status   func() placement.Status
}

// age is that of the oldest change that is not in the store, in the groups for which no other node
// reports it. It is reported in whole seconds, and is at least one, so that 0 means that the store
// is known to have everything.
func (l *storeLag) age(now time.Time) (age time.Duration) {
	status := l.status()
	if l.store.Remaining() > 0 || l.unmeasured(status) {
		age = time.Second
	}
	for _, e := range l.replicas.Replicas() {
		if leader, _ := status.Member(l.leaders.Leader(e.Group())); leader.Reachable && !l.leaders.Leads(e.Group()) {
			continue
		}
		if oldest := e.Replica().Stored().Oldest; oldest != 0 {
			age = max(age, now.Sub(time.UnixMilli(oldest)), time.Second)
		}
	}
	return age
}

// unmeasured reports whether the lag of some group may be unknown to all members. Its leader runs
// release 0.2 or writes to another store, or it has none.
func (l *storeLag) unmeasured(status placement.Status) bool {
	return slices.ContainsFunc(status.Groups, func(g placement.GroupStatus) bool {
		if l.leaders.Leads(g.ID) {
			return false
		}
		leader, _ := status.Member(g.Leader)
		if !leader.Reachable {
			return l.replicas.Replica(g.ID) == nil
		}
		return leader.Health.LagLimit == 0 || leader.Cold.Store != l.store.Location().URL
	})
}

// followLeaders tells the followers on this node what their leaders have stored. A leader that
// does not report it, such as one of an earlier release, flushes all bytes with each checkpoint.
func (l *storeLag) followLeaders() {
	status := l.status()
	for _, g := range status.Groups {
		e := l.replicas.Replica(g.ID)
		leader, _ := status.Member(g.Leader)
		if e == nil || l.leaders.Leads(g.ID) || !leader.Reachable {
			continue
		}
		stored := group.StorePosition(g.Stored)
		if leader.Health.LagLimit == 0 {
			applied := e.Applied()
			stored = group.StorePosition{}
			if e.Replica().Flushed() {
				stored.Index = applied
			}
		}
		e.Replica().Backlog().Learn(stored)
	}
}

// groups returns each replica's position in the object store.
func (l *storeLag) groups() map[uint32]group.StorePosition {
	all := make(map[uint32]group.StorePosition)
	for _, e := range l.replicas.Replicas() {
		all[e.Group()] = e.Replica().Stored()
	}
	return all
}

// resume restores the result of groups from an earlier process.
func (l *storeLag) resume(all map[uint32]group.StorePosition) {
	for id, stored := range all {
		if e := l.replicas.Replica(id); e != nil {
			e.Replica().Backlog().Learn(stored)
		}
	}
}

const (
	healthFileName = "health.json"
	// saveHealthEvery is the time between two comparisons of the file with what is known.
	saveHealthEvery = 2 * time.Second
)

// Directory keeps small files in the data directory.
type Directory interface {
	Save(file string, content []byte) error
	// Load returns nil if there is no such file.
	Load(file string) ([]byte, error)
}

// healthFile keeps the age of unstored changes over a restart. Only
// reports depend on it, so a file that cannot be read or written is no reason to stop.
type healthFile struct {
	directory Directory
	lag       *storeLag // nil without checkpoints
	report    func(cold.Damage)
	log       *slog.Logger

	saved  []byte
	failed bool // the last write failed
}

// savedHealth is the content of the file (docs/internals/formats/node.md).
type savedHealth struct {
	Groups map[uint32]group.StorePosition `json:"groups,omitempty"`
	// Objects is only read. Releases up to 0.6 have no other record of damage.
	Objects []cold.Damage `json:"objects,omitempty"`
}

func (f *healthFile) load() {
	f.saved = []byte("{}")
	content, err := f.directory.Load(healthFileName)
	var h savedHealth
	if err == nil && content != nil {
		f.saved, err = content, json.Unmarshal(content, &h)
	}
	if err != nil {
		f.log.Warn("ignoring "+healthFileName, "error", err)
		return
	}
	for _, d := range h.Objects {
		f.report(d)
	}
	if f.lag != nil {
		f.lag.resume(h.Groups)
	}
}

// run keeps the file current until ctx ends.
func (f *healthFile) run(ctx context.Context) {
	tick := time.NewTicker(saveHealthEvery)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
		case <-tick.C:
		}
		if f.lag != nil {
			f.lag.followLeaders()
		}
		if ctx.Err() != nil {
			return
		}
		f.save()
	}
}

func (f *healthFile) save() {
	var h savedHealth
	if f.lag != nil {
		h.Groups = f.lag.groups()
	}
	content, err := json.Marshal(h)
	if err == nil && !bytes.Equal(content, f.saved) {
		err = f.directory.Save(healthFileName, content)
	}
	if err == nil {
		f.saved = content
	} else if !f.failed {
		f.log.Warn("failed to save "+healthFileName, "error", err)
	}
	f.failed = err != nil
}
