package cluster

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"sync"
	"time"

	"ursula/integration/harness"
)

// Digest is what one node says of its replica of one group.
type Digest struct {
	Applied uint64
	Bytes   int64
	SHA256  string
}

var (
	// ErrDiverged means that two nodes have applied as much and have another state.
	ErrDiverged = errors.New("replicas differ")
	errBehind   = errors.New("replicas have not applied as much as each other")
)

// catchUp is how long a node waits for what another one has applied.
const catchUp = 250 * time.Millisecond

// Digest asks the node for its digest of a group, as of index from if that comes
// soon.
func (n *Node) Digest(ctx context.Context, group uint32, from uint64) (Digest, error) {
	var d Digest
	err := n.get(ctx, fmt.Sprintf("/v1/node/groups/%d/digest?from=%d&wait=%v", group, from, catchUp), &d)
	return d, err
}

// get decodes a document from the node's admin port.
func (n *Node) get(ctx context.Context, path string, into any) error {
	body, err := harness.Get(ctx, nil, n.AdminURL()+path)
	if err != nil {
		return fmt.Errorf("node %d: %w", n.ID, err)
	}
	return json.Unmarshal(body, into)
}

// CompareReplicas returns nil when all living nodes that vote in a group have the same state of it, to the
// byte, for every group, and ErrDiverged when two do not. Call it without writes: until ctx ends it waits
// for all of them to have applied as much.
func (c *Cluster) CompareReplicas(ctx context.Context) error {
	groups := 1
	for group := 0; group < groups; group++ {
		from, diverged := uint64(0), error(nil)
		err := harness.Poll(ctx, func(ctx context.Context) error {
			status, err := c.status(ctx)
			if err != nil {
				return err
			}
			groups = len(status.Groups)
			if from, err = c.compare(ctx, status, group, from); errors.Is(err, ErrDiverged) {
				diverged, err = err, nil
			}
			return err
		})
		if err := errors.Join(err, diverged); err != nil {
			return fmt.Errorf("group %d: %w", group, err)
		}
	}
	return nil
}

// compare asks once. It returns the index that all have to reach first.
func (c *Cluster) compare(ctx context.Context, status Status, group int, from uint64) (uint64, error) {
	if group >= len(status.Groups) || len(status.Groups[group].Voters) == 0 {
		return from, errLeaderless
	}
	digests, err := c.digests(ctx, status.Groups[group].ID, status.Groups[group].Voters, from)
	if err != nil {
		return from, err
	}
	return judge(digests)
}

// digests asks all living nodes that have the group at the same time.
func (c *Cluster) digests(ctx context.Context, group uint32, voters []string, from uint64) (map[int]Digest, error) {
	var all sync.WaitGroup
	var mu sync.Mutex
	digests, errs := map[int]Digest{}, []error(nil)
	for _, node := range c.nodes {
		if !node.Alive() || !slices.Contains(voters, strconv.Itoa(node.ID)) {
			continue
		}
		all.Go(func() {
			d, err := node.Digest(ctx, group, from)
			mu.Lock()
			defer mu.Unlock()
			digests[node.ID] = d
			errs = append(errs, err)
		})
	}
	all.Wait()
	return digests, errors.Join(errs...)
}

// judge compares, or tells the index that all have to reach first.
func judge(digests map[int]Digest) (newest uint64, err error) {
	for _, d := range digests {
		newest = max(newest, d.Applied)
	}
	for id, d := range digests {
		for other, e := range digests {
			switch {
			case d.Applied < e.Applied:
				return newest, fmt.Errorf("%w: node %d at %d, node %d at %d", errBehind, id, d.Applied, other, e.Applied)
			case d.Applied == e.Applied && d != e:
				return newest, fmt.Errorf("%w: node %d has %+v, node %d %+v", ErrDiverged, id, d, other, e)
			}
		}
	}
	return newest, nil
}
