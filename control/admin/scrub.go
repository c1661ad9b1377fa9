package admin

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"slices"
	"time"

	"ursula/core/base/backoff"
)

// ScrubStep is one phase of the forced removal of deleted bytes.
type ScrubStep string

// The steps, in their order.
const (
	ScrubObjects ScrubStep = "objects" // leaders rewrite and delete cold objects
	// ScrubFiles is the step in which every node rewrites its journal and Raft snapshots, and
	// empties its block cache.
	ScrubFiles ScrubStep = "files"
	ScrubEdges ScrubStep = "edges" // edges are told to empty their block caches
)

// ScrubRequest starts a step on all nodes. Repeating it polls the step's progress.
type ScrubRequest struct {
	Request string    `json:"request"` // a unique id
	Step    ScrubStep `json:"step"`

	// Sources are the streams whose forks ScrubFiles reports.
	Sources []string `json:"sources,omitempty"`
	// AcceptLoss makes ScrubObjects end the holds that missing objects have caused.
	AcceptLoss bool `json:"accept_loss,omitempty"`
}

// maxScrubRequest bounds the length of ScrubRequest.Request.
const maxScrubRequest = 64

// maxScrubSources bounds the length of ScrubRequest.Sources.
const maxScrubSources = 500

// Check refuses a request that names no step, or has no id or misplaced sources.
func (r ScrubRequest) Check() error {
	if r.Step != ScrubObjects && r.Step != ScrubFiles && r.Step != ScrubEdges {
		return fmt.Errorf("%w: step must be objects, files or edges", errBody)
	}
	if r.Request == "" || len(r.Request) > maxScrubRequest {
		return fmt.Errorf("%w: request must have 1 to %d bytes", errBody, maxScrubRequest)
	}
	if r.AcceptLoss && r.Step != ScrubObjects {
		return fmt.Errorf("%w: only the step objects takes accept_loss", errBody)
	}
	if len(r.Sources) > maxScrubSources || len(r.Sources) > 0 && r.Step != ScrubFiles {
		return fmt.Errorf("%w: only the step files takes sources, and at most %d", errBody, maxScrubSources)
	}
	return nil
}

// ScrubStatus is the progress of a step in the cluster.
type ScrubStatus struct {
	Groups int         `json:"groups"` // the number of groups
	Nodes  []NodeScrub `json:"nodes"`  // all members
}

// NodeScrub is the progress of a step on one node.
type NodeScrub struct {
	Node        string `json:"node"`
	Unreachable string `json:"unreachable,omitempty"` // why it did not answer
	Done        bool   `json:"done,omitempty"`        // ScrubFiles has finished
	// Waiting is why the last attempt at ScrubFiles failed.
	Waiting string `json:"waiting,omitempty"`
	// Groups is the progress of ScrubObjects in the groups that the node leads or has led.
	Groups []GroupScrub `json:"groups,omitempty"`
	// FormerStores lists the former stores that may still have objects.
	FormerStores []string `json:"former_stores,omitempty"`
	// Backups lists the backups in the node's directory from before it became a member.
	Backups []string `json:"backups,omitempty"`
	// Holders describes what else keeps deleted bytes.
	Holders []string `json:"holders,omitempty"`

	// Forks lists the forks in the node's replicas by source, once ScrubFiles is done.
	Forks map[string][]string `json:"forks,omitempty"`

	// Versions says whether its store keeps old versions of deleted objects, once ScrubFiles is
	// done. It is nil if the store did not answer.
	Versions *bool `json:"versions,omitempty"`
}

// GroupScrub is the progress of ScrubObjects in a group, and what still holds deleted bytes there.
type GroupScrub struct {
	Group   uint32   `json:"group"`
	Done    bool     `json:"done,omitempty"`
	Waiting string   `json:"waiting,omitempty"`
	Forked  Sample   `json:"forked,omitzero"`   // deleted or trimmed streams that have forks
	Expired Sample   `json:"expired,omitzero"`  // streams in their grace period
	Damaged Sample   `json:"damaged,omitzero"`  // objects that cannot be rewritten
	Backups []string `json:"backups,omitempty"` // backups that keep objects with deleted bytes
	Shared  int      `json:"lent,omitempty"`    // references of other groups to its objects
	Held    bool     `json:"held,omitempty"`    // deletion is paused: objects are missing

	// Digests are the streams whose digest keeps trimmed bytes. It is never omitted, because ctl of
	// release 0.10 would take the group for unchecked.
	Digests Sample `json:"digests"`
}

// Sample is a count with the first few names.
type Sample struct {
	Count int      `json:"count"`
	Names []string `json:"names"`
}

// Scrubber carries out steps in the whole cluster. Scrub may be called concurrently, and returns
// before the work is done.
type Scrubber interface {
	Scrub(ctx context.Context, r ScrubRequest) (ScrubStatus, error)
}

// NewScrub returns the handler of /v1/scrub, which needs the secret.
func NewScrub(s Scrubber, secret func() string, log *slog.Logger) http.Handler {
	return (&handler{Secret: secret, Log: log}).serve([]route{
		{"POST", "/v1/scrub", func(_ *handler, w http.ResponseWriter, r *http.Request) error {
			var body ScrubRequest
			if err := readJSON(w, r, &body); err != nil {
				return err
			}
			if err := body.Check(); err != nil {
				return err
			}
			status, err := s.Scrub(r.Context(), body)
			if err != nil {
				return err
			}
			return writeJSON(w, http.StatusOK, status)
		}},
	})
}

// ScrubResult is what a scrub left behind.
type ScrubResult struct {
	Groups  []GroupScrub // by number; one that is not Done had no leader that answered
	Nodes   []NodeScrub  // one that is not Done did not answer
	EdgeErr error        // why edges were not notified
}

// pinned returns as many of the streams that are kept for their forks as fit into a request.
func (r *ScrubResult) pinned() (names []string) {
	remaining := maxBody / 2
	for _, g := range r.Groups {
		for _, name := range g.Forked.Names {
			encoded, _ := json.Marshal(name) // never fails
			remaining -= len(encoded)
			if remaining < 0 || len(names) == maxScrubSources {
				return names
			}
			names = append(names, name)
		}
	}
	return names
}

const (
	// leaderlessWait is how long a scrub waits for a group of which no node reports anything.
	leaderlessWait = 30 * time.Second
	// maxScrubRounds bounds the repetitions for objects that are shared after splits: one for each
	// generation of groups.
	maxScrubRounds = 16
)

// Scrub removes deleted bytes from all objects and files of the cluster, and returns when that is
// done. It calls progress whenever the state changes. Nodes that do not answer are skipped, and
// named in the result.
func (c *Client) Scrub(ctx context.Context, progress func(string)) (*ScrubResult, error) {
	return c.scrub(ctx, false, progress)
}

// ScrubAcceptingLoss is like Scrub, but also ends the holds that missing objects have caused.
func (c *Client) ScrubAcceptingLoss(ctx context.Context, progress func(string)) (*ScrubResult, error) {
	return c.scrub(ctx, true, progress)
}

func (c *Client) scrub(ctx context.Context, acceptLoss bool, progress func(string)) (*ScrubResult, error) {
	run := scrubRun{client: c, progress: progress}
	// A group deletes a shared object only after its children have released it, which may be later
	// in the same round. So the rounds end when nothing is shared, or when one has scrubbed the
	// same groups as the last, with the same result.
	for range maxScrubRounds {
		before := run.result.Groups
		if err := run.step(ctx, ScrubRequest{Step: ScrubObjects, AcceptLoss: acceptLoss}, run.objectsDone); err != nil {
			return nil, err
		}
		if !slices.ContainsFunc(run.result.Groups, func(g GroupScrub) bool { return g.Shared > 0 }) ||
			slices.EqualFunc(before, run.result.Groups, func(a, b GroupScrub) bool { return a.Done == b.Done && a.Shared == b.Shared }) {
			break
		}
	}
	if err := run.step(ctx, ScrubRequest{Step: ScrubFiles, Sources: run.result.pinned()}, run.filesDone); err != nil {
		return nil, err
	}
	run.result.EdgeErr = c.call(ctx, http.MethodPost, ScrubRequest{Request: rand.Text(), Step: ScrubEdges}, new(ScrubStatus), "v1", "scrub")
	return &run.result, nil
}

// scrubRun is one call of Client.Scrub.
type scrubRun struct {
	client   *Client
	progress func(string)
	reported string
	began    time.Time // start of the current step
	result   ScrubResult
}

// step repeats a request until done returns true. Once the cluster has answered, it also retries
// transient errors.
func (r *scrubRun) step(ctx context.Context, request ScrubRequest, done func(ScrubStatus) (string, bool)) error {
	request.Request = rand.Text()
	for r.began = time.Now(); ; _ = backoff.Sleep(ctx, r.client.Pause) {
		var status ScrubStatus
		err := r.client.call(ctx, http.MethodPost, request, &status, "v1", "scrub")
		switch {
		case ctx.Err() != nil:
			return context.Cause(ctx)
		case err == nil:
			state, over := done(status)
			r.report(state)
			if over {
				return nil
			}
		case r.reported != "" && (errors.Is(err, ErrUnreachable) || errors.Is(err, ErrUnavailable)):
			r.report(err.Error())
		default:
			return err
		}
	}
}

func (r *scrubRun) report(state string) {
	if state != r.reported {
		r.progress(state)
		r.reported = state
	}
}

func (r *scrubRun) objectsDone(s ScrubStatus) (state string, over bool) {
	groups := make([]GroupScrub, s.Groups)
	for _, n := range s.Nodes {
		for _, g := range n.Groups {
			groups = append(groups, make([]GroupScrub, max(0, int(g.Group)+1-len(groups)))...)
			if !groups[g.Group].Done {
				groups[g.Group] = g
			}
		}
	}
	done, waiting := 0, ""
	for i := range groups {
		g := &groups[i]
		g.Group = uint32(i)
		switch {
		case g.Done:
			done++
		case waiting != "":
		case g.Waiting != "":
			waiting = fmt.Sprintf(" (group %d: %s)", i, g.Waiting)
		case time.Since(r.began) < leaderlessWait:
			waiting = fmt.Sprintf(" (group %d: waiting for its leader)", i)
		}
	}
	r.result.Groups = groups
	return fmt.Sprintf("objects: %d of %d groups%s", done, len(groups), waiting), waiting == ""
}

func (r *scrubRun) filesDone(s ScrubStatus) (state string, over bool) {
	r.result.Nodes = s.Nodes
	done, waiting := 0, ""
	for _, n := range s.Nodes {
		if n.Done {
			done++
		} else if n.Waiting != "" && waiting == "" {
			waiting = fmt.Sprintf(" (node %s: %s)", n.Node, n.Waiting)
		}
	}
	working := slices.ContainsFunc(s.Nodes, func(n NodeScrub) bool { return !n.Done && n.Unreachable == "" })
	return fmt.Sprintf("files: %d of %d nodes%s", done, len(s.Nodes), waiting), !working
}
