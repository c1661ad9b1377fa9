// Package scrub coordinates the removal of deleted bytes from the files of all servers.
//
// `ursula ctl scrub` sends each step to one node until it is done. That node passes the request on
// to all members, which work in the background and answer at once with their progress. Edges learn
// of a scrub from a replicated value, and empty their block caches.
package scrub

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	"ursula/control/admin"
	"ursula/control/membership"
	"ursula/control/stores"
	"ursula/core/base/iolock"
	"ursula/core/base/rpc"
	"ursula/core/cold"
	"ursula/core/objstore/blockcache"
)

// RecordKey is the metadata entry that changes after each scrub.
const RecordKey = "cluster/scrubbed"

const (
	stepCall = rpc.JSON[admin.ScrubRequest, admin.NodeScrub](rpc.Scrub)
	// callTimeout bounds the wait for a member's answer.
	callTimeout = 5 * time.Second
	// versionsTimeout bounds the test of whether the store keeps old versions.
	versionsTimeout = 10 * time.Second
	// maxJobs bounds the requests that a node remembers. A forgotten one starts again when it is
	// repeated.
	maxJobs = 16
)

// Record is the replicated value under RecordKey.
type Record interface {
	Update(ctx context.Context, change func(value []byte) ([]byte, error)) error
	Next(ctx context.Context, version uint64) (value []byte, now uint64, err error)
}

// Scrubber scrubs one node's journal, and the objects of the groups that it leads.
type Scrubber interface {
	// Objects begins a scrub of the objects, and returns a function that reports its progress.
	Objects() func() []cold.ScrubReport
	// ObjectsAcceptingLoss is like Objects, but also ends the holds that missing objects have
	// caused.
	ObjectsAcceptingLoss() func() []cold.ScrubReport
	// Journal returns nil once the journal and the Raft snapshots have no deleted bytes.
	Journal(ctx context.Context) error
	// Forks names this node's forks of the given streams, by source.
	Forks(sources []string) (map[string][]string, error)
	// Run scrubs the journal daily until ctx is done.
	Run(ctx context.Context)
}

// Options configure a Service.
type Options struct {
	Self     string
	Scrubber Scrubber
	Groups   func() int
	Stores   *stores.Manager // started
	Cluster  *Cluster        // nil on a standalone node
}

// Cluster connects a Service to those of the other members.
type Cluster struct {
	Members func() membership.List
	Record  Record
	Links   interface {
		rpc.Caller
		rpc.Mux
	}
}

// Service carries out the steps of scrubs on one node. Its methods may be called concurrently.
type Service struct {
	options Options

	ctx     context.Context
	stop    context.CancelFunc
	running sync.WaitGroup

	mu   iolock.Mutex // reporting progress may wait for the disk
	jobs []*job       // oldest first
}

// job is one step of one scrub. Service.mu guards it.
type job struct {
	request  admin.ScrubRequest
	objects  func() []cold.ScrubReport // progress of admin.ScrubObjects
	cancel   context.CancelFunc        // cancels admin.ScrubFiles; nil between attempts
	forks    map[string][]string       // forks of request.Sources, once done
	versions *bool                     // see admin.NodeScrub.Versions
	done     bool
	err      error // error of the last attempt
}

// Start returns a Service that answers other members, and runs the regular scrubs of the journal
// and the block cache.
func Start(o Options) *Service {
	s := &Service{options: o}
	s.ctx, s.stop = context.WithCancel(context.Background())
	s.running.Go(func() { o.Scrubber.Run(s.ctx) })
	if cache := o.Stores.Cache; cache != nil {
		s.running.Go(func() { cache.ClearRegularly(s.ctx) })
	}
	if o.Cluster != nil {
		stepCall.Handle(o.Cluster.Links, func(_ context.Context, _ string, r admin.ScrubRequest) (admin.NodeScrub, error) {
			return s.step(r), nil
		})
	}
	return s
}

// Close stops all work. Call it before the node is closed.
func (s *Service) Close() {
	s.mu.Lock()
	s.stop()
	s.mu.Unlock()
	s.running.Wait()
}

// Scrub implements admin.Scrubber.
func (s *Service) Scrub(ctx context.Context, r admin.ScrubRequest) (admin.ScrubStatus, error) {
	status, c := admin.ScrubStatus{Groups: s.options.Groups()}, s.options.Cluster
	if r.Step != admin.ScrubEdges {
		status.Nodes = []admin.NodeScrub{s.step(r)}
	}
	if c == nil {
		return status, nil
	}
	if r.Step == admin.ScrubEdges {
		return status, c.Record.Update(ctx, func([]byte) ([]byte, error) { return []byte(r.Request), nil })
	}
	members := c.Members().Members
	if len(members) == 0 {
		return status, rpc.ErrStarting
	}
	others := slices.DeleteFunc(slices.Clone(members), func(m membership.Member) bool { return m.ID == s.options.Self })
	answers := make([]admin.NodeScrub, len(others))
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	var asked sync.WaitGroup
	for i, m := range others {
		asked.Go(func() {
			var err error
			if answers[i], err = stepCall.Ask(ctx, c.Links, m.ID, r); err != nil {
				answers[i] = admin.NodeScrub{Node: m.ID, Unreachable: err.Error()}
			}
		})
	}
	asked.Wait()
	status.Nodes = append(status.Nodes, answers...)
	return status, nil
}

// step starts a step on this node unless it is running or done, and reports its progress.
func (s *Service) step(r admin.ScrubRequest) admin.NodeScrub {
	s.mu.Lock()
	defer s.mu.Unlock()
	j, status := s.job(r), admin.NodeScrub{Node: s.options.Self, Backups: s.options.Stores.Backups(), Holders: s.options.Stores.Unscrubbed()}
	for _, former := range s.options.Stores.List() {
		status.FormerStores = append(status.FormerStores, former.Store)
	}
	if r.Step == admin.ScrubObjects {
		if j.objects == nil && r.AcceptLoss {
			j.objects = s.options.Scrubber.ObjectsAcceptingLoss()
		} else if j.objects == nil {
			j.objects = s.options.Scrubber.Objects()
		}
		for _, g := range j.objects() {
			status.Groups = append(status.Groups, admin.GroupScrub{
				Group:   g.Group,
				Done:    g.Done,
				Waiting: g.Waiting,
				Backups: g.Backups,
				Shared:  g.Shared,
				Held:    g.Held,
				Forked:  admin.Sample(g.Forked),
				Expired: admin.Sample(g.Expired),
				Damaged: admin.Sample(g.Damaged),
				Digests: admin.Sample(g.Digests),
			})
		}
		return status
	}
	status.Done, status.Forks, status.Versions = j.done, j.forks, j.versions
	if j.err != nil {
		status.Waiting = j.err.Error()
	}
	if !j.done && j.cancel == nil && s.ctx.Err() == nil {
		s.attempt(j)
	}
	return status
}

func (s *Service) job(r admin.ScrubRequest) *job {
	if i := slices.IndexFunc(s.jobs, func(j *job) bool { return j.request.Request == r.Request && j.request.Step == r.Step }); i >= 0 {
		return s.jobs[i]
	}
	if len(s.jobs) == maxJobs {
		if cancel := s.jobs[0].cancel; cancel != nil {
			cancel()
		}
		s.jobs = slices.Delete(s.jobs, 0, 1)
	}
	s.jobs = append(s.jobs, &job{request: r})
	return s.jobs[len(s.jobs)-1]
}

func (s *Service) attempt(j *job) {
	ctx, cancel := context.WithCancel(s.ctx)
	j.cancel = cancel
	s.running.Go(func() {
		defer cancel()
		var forks map[string][]string
		err := s.scrubFiles(ctx)
		if err == nil { // the replicas are up to date now
			forks, err = s.options.Scrubber.Forks(j.request.Sources)
		}
		var versions *bool
		if err == nil {
			asking, stop := context.WithTimeout(ctx, versionsTimeout)
			defer stop()
			versions = s.options.Stores.KeepsVersions(asking)
		}
		s.mu.Lock()
		defer s.mu.Unlock()
		j.cancel, j.forks, j.versions, j.done, j.err = nil, forks, versions, err == nil, err
	})
}

// scrubFiles removes deleted bytes from all files of this node. The journal comes first: after it,
// the replicas here know which objects their leaders have deleted.
func (s *Service) scrubFiles(ctx context.Context) error {
	if err := s.options.Scrubber.Journal(ctx); err != nil {
		return err
	}
	if peers := s.options.Stores.Peers; peers != nil {
		if err := peers.RemoveForgotten(ctx); err != nil {
			return fmt.Errorf("remove copies of deleted objects: %w", err)
		}
	}
	if cache := s.options.Stores.Cache; cache != nil {
		return cache.Clear()
	}
	return nil
}

// Edge empties an edge's block cache twice a day and after each scrub of the cluster, until ctx is
// done.
func Edge(ctx context.Context, cache *blockcache.Cache, scrubbed Record, log *slog.Logger) {
	var regular sync.WaitGroup
	defer regular.Wait()
	regular.Go(func() { cache.ClearRegularly(ctx) })
	for version := uint64(0); ; {
		var err error
		if _, version, err = scrubbed.Next(ctx, version); err != nil {
			return
		}
		if err := cache.Clear(); err != nil {
			log.Warn("deleted bytes may remain in the block cache", "error", err)
		} else {
			log.Info("emptied the block cache after a scrub")
		}
	}
}
