package admin

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strconv"
	"sync"
	"time"

	"ursula/core/base/backoff"
)

// Digest is the hash of one replica's state. Replicas with the same applied index must have the
// same hash.
type Digest struct {
	Node    string `json:"node"`
	Group   uint32 `json:"group"`
	Applied uint64 `json:"applied"` // index of the newest command in the state
	Bytes   int64  `json:"bytes"`   // length of the state as a snapshot
	SHA256  string `json:"sha256"`  // hash of the snapshot, in hexadecimal
}

// maxWait bounds the wait parameter of a digest request.
const maxWait = 10 * time.Second

// digest answers with this node's own digest of a group. One is computed at a time:
// each reads all that the group has in memory and in its index.
func (h *handler) digest(w http.ResponseWriter, r *http.Request) error {
	group, err := strconv.ParseUint(r.PathValue("group"), 10, 32)
	if err != nil {
		return ErrGroup
	}
	from, wait, err := parseDigestQuery(r.URL.Query())
	if err != nil {
		return err
	}
	if !h.digesting.TryLock() {
		return errBusy
	}
	defer h.digesting.Unlock()
	d, err := h.Digest(r.Context(), uint32(group), from, wait)
	if err != nil {
		return err
	}
	d.Node, d.Group = h.Node, uint32(group)
	return writeJSON(w, http.StatusOK, d)
}

func parseDigestQuery(query url.Values) (from uint64, wait time.Duration, err error) {
	if text := query.Get("from"); text != "" {
		if from, err = strconv.ParseUint(text, 10, 64); err != nil {
			return 0, 0, fmt.Errorf("%w: from is not an index", errQuery)
		}
	}
	if text := query.Get("wait"); text != "" {
		if wait, err = time.ParseDuration(text); err != nil || wait < 0 || wait > maxWait {
			return 0, 0, fmt.Errorf("%w: wait is not a duration from 0s to %v", errQuery, maxWait)
		}
	}
	return from, wait, nil
}

// Digest returns a group's digest from the node at the client's only address. It is taken at the
// first command whose index is at least from or, if none is applied within wait, from the state at
// that time. It has no time limit but that of ctx, because the node reads the entries of all
// streams.
func (c *Client) Digest(ctx context.Context, group uint32, from uint64, wait time.Duration) (d Digest, err error) {
	u := c.addresses[0].JoinPath("v1", "node", "groups", fmt.Sprint(group), "digest")
	u.RawQuery = url.Values{"from": {fmt.Sprint(from)}, "wait": {wait.String()}}.Encode()
	err = c.patient().send(ctx, http.MethodGet, u, nil, &d)
	if p := new(Problem); err != nil && !errors.As(err, &p) {
		err = fmt.Errorf("%w: %w", ErrUnreachable, err)
	}
	return d, err
}

// Verdict is the result of comparing the replicas of a group.
type Verdict string

// The verdicts.
const (
	Agree     Verdict = "agree"
	Differ    Verdict = "DIFFER"
	Undecided Verdict = "undecided"
)

// Comparison holds the digests of a group's replicas, and the verdict.
type Comparison struct {
	Group   uint32
	Verdict Verdict
	Why     string   // the reason for Undecided
	Digests []Digest // the last round's digests, in node order; zero for a failed node
}

const (
	// roundWait is how long a node waits for the index at which the next digests
	// are to be taken. In a group without writes that never comes.
	roundWait = 500 * time.Millisecond
	// firstLead is how many entries ahead that index is in the second round. The
	// lead grows until all nodes are asked before it is reached.
	firstLead, lastLead = 16, 1 << 14
)

// Verify compares a group's replicas, given one client for each node. Digests are comparable only
// at the same index. The first round uses the current states. Later rounds ask for a future index,
// so that they succeed under writes too. Verify gives up when ctx ends.
func Verify(ctx context.Context, group uint32, nodes []*Client) Comparison {
	c := Comparison{Group: group, Verdict: Undecided}
	for from, lead, wait := uint64(0), uint64(firstLead), time.Duration(0); ; wait = roundWait {
		before := c
		newest, err := c.round(ctx, nodes, from, wait)
		switch {
		case err != nil && ctx.Err() != nil && before.Why != "":
			// The round was cut short, and says nothing about the nodes.
			return before
		case err != nil:
			c.Why = err.Error()
		case c.comparable():
			c.Verdict, c.Why = c.compare(), ""
			return c
		default:
			c.Why = "the nodes have not applied as much as each other"
		}
		if ctx.Err() != nil {
			return c
		}
		from, lead = newest+lead, min(2*lead, lastLead)
	}
}

// round asks all nodes concurrently. If one fails, it pauses before it returns the error, to pace
// the retries.
func (c *Comparison) round(ctx context.Context, nodes []*Client, from uint64, wait time.Duration) (newest uint64, err error) {
	c.Digests = make([]Digest, len(nodes))
	errs := make([]error, len(nodes))
	var asked sync.WaitGroup
	for i, node := range nodes {
		asked.Go(func() { c.Digests[i], errs[i] = node.Digest(ctx, c.Group, from, wait) })
	}
	asked.Wait()
	for i, d := range c.Digests {
		newest = max(newest, d.Applied)
		if err == nil {
			err = errs[i]
		}
	}
	if err != nil {
		_ = backoff.Sleep(ctx, nodes[0].Pause)
	}
	return newest, err
}

func (c *Comparison) comparable() bool {
	for _, d := range c.Digests {
		if d.Applied != c.Digests[0].Applied {
			return false
		}
	}
	return true
}

func (c *Comparison) compare() Verdict {
	for _, d := range c.Digests {
		if d.SHA256 != c.Digests[0].SHA256 {
			return Differ
		}
	}
	return Agree
}

func (c Comparison) String() string {
	if c.Verdict == Undecided {
		return fmt.Sprintf("group %d is undecided: %s", c.Group, c.Why)
	}
	return fmt.Sprintf("group %d: replicas %s at %d", c.Group, c.Verdict, c.Digests[0].Applied)
}
