package server

import (
	"context"
	"fmt"
	"slices"
	"sync"

	"ursula/control/admin"
	"ursula/core/cold"
	"ursula/core/node"
	"ursula/core/objstore/blockcache"
)

// maxScrubJobs bounds the requests that a node remembers. A forgotten one starts again when it is asked for.
const maxScrubJobs = 16

// nodeScrub carries out the steps of scrubs on this node.
type nodeScrub struct {
	id       string
	node     *node.Node
	scrubber *node.Scrubber
	cluster  *member           // nil on a standalone node
	copies   *blockcache.Cache // nil without one
	stores   *coldStores

	ctx     context.Context
	stop    context.CancelFunc
	running sync.WaitGroup

	mu   sync.Mutex
	jobs []*scrubJob // oldest first
}

// scrubJob is one step of one scrub. nodeScrub.mu guards it.
type scrubJob struct {
	request admin.ScrubRequest
	objects func() []cold.ScrubReport // of admin.ScrubObjects
	cancel  context.CancelFunc        // of an attempt at admin.ScrubFiles; nil between attempts
	done    bool
	err     error // of the last attempt
}

func newNodeScrub(s *Server) *nodeScrub {
	n := &nodeScrub{id: s.config.Cluster.NodeID, node: s.node, cluster: s.cluster, copies: s.copies, stores: &s.stores}
	n.ctx, n.stop = context.WithCancel(context.Background())
	n.scrubber = node.NewScrubber(s.node)
	n.running.Go(func() { n.scrubber.Run(n.ctx) })
	if n.copies != nil {
		n.running.Go(func() { n.copies.ClearRegularly(n.ctx) })
	}
	return n
}

// close ends all work. It comes before the end of the node.
func (n *nodeScrub) close() {
	n.mu.Lock()
	n.stop()
	n.mu.Unlock()
	n.running.Wait()
}

// step starts a step unless it has begun, repeats one that has failed, and says how far it is. It does not wait.
func (n *nodeScrub) step(r admin.ScrubRequest) admin.NodeScrub {
	n.mu.Lock()
	defer n.mu.Unlock()
	job, status := n.job(r), admin.NodeScrub{Node: n.id, FormerStores: n.formerStores()}
	if r.Step == admin.ScrubObjects {
		if job.objects == nil {
			job.objects = n.scrubber.Objects()
		}
		for _, g := range job.objects() {
			status.Groups = append(status.Groups, admin.GroupScrub{
				Group: g.Group, Done: g.Done, Waiting: g.Waiting, Backups: g.Backups, Lent: g.Lent,
				Forked: admin.Sample(g.Forked), Expired: admin.Sample(g.Expired), Damaged: admin.Sample(g.Damaged),
			})
		}
		return status
	}
	if status.Done = job.done; job.err != nil {
		status.Waiting = job.err.Error()
	}
	if !job.done && job.cancel == nil && n.ctx.Err() == nil {
		n.attempt(job)
	}
	return status
}

// formerStores names the stores that the node has left and not emptied.
func (n *nodeScrub) formerStores() (names []string) {
	if n.stores.history == nil { // the engine is not durable
		return nil
	}
	for _, d := range n.stores.history.Former() {
		names = append(names, d.Name())
	}
	for _, k := range n.stores.history.Kept() {
		names = append(names, k.Name())
	}
	return names
}

func (n *nodeScrub) job(r admin.ScrubRequest) *scrubJob {
	if i := slices.IndexFunc(n.jobs, func(j *scrubJob) bool { return j.request == r }); i >= 0 {
		return n.jobs[i]
	}
	if len(n.jobs) == maxScrubJobs {
		if cancel := n.jobs[0].cancel; cancel != nil {
			cancel()
		}
		n.jobs = slices.Delete(n.jobs, 0, 1)
	}
	n.jobs = append(n.jobs, &scrubJob{request: r})
	return n.jobs[len(n.jobs)-1]
}

func (n *nodeScrub) attempt(job *scrubJob) {
	ctx, cancel := context.WithCancel(n.ctx)
	job.cancel = cancel
	n.running.Go(func() {
		defer cancel()
		err := n.files(ctx)
		n.mu.Lock()
		defer n.mu.Unlock()
		job.cancel, job.done, job.err = nil, err == nil, err
	})
}

// files removes deleted bytes from all files of this node. The journal comes first: after it, the replicas here know which
// objects their leaders have deleted.
func (n *nodeScrub) files(ctx context.Context) error {
	if err := n.scrubber.Journal(ctx); err != nil {
		return err
	}
	if err := n.removeForgottenCopies(ctx); err != nil {
		return fmt.Errorf("remove copies of deleted objects: %w", err)
	}
	if n.copies == nil {
		return nil
	}
	return n.copies.Clear()
}

// removeForgottenCopies does now what the mirror does within an hour, for a member that missed a deletion.
func (n *nodeScrub) removeForgottenCopies(ctx context.Context) error {
	if n.cluster == nil {
		return nil
	}
	own := n.cluster.ownCopies()
	for object, err := range own.List(ctx, "") {
		if err == nil && n.node.Forgotten(object.Key) {
			err = own.Delete(ctx, object.Key)
		}
		if err != nil {
			return err
		}
	}
	return nil
}
