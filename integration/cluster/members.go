package cluster

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"ursula/integration/lib/harness"
)

// Status is the part of the response to GET /v1/cluster that tests use.
type Status struct {
	FeatureVersion uint64 `json:"feature_version"`

	Members []struct {
		ID        string
		State     string
		Reachable bool
		Leads     int
		Votes     int
		CaughtUp  int
		Cold      struct{ Missing int }
	}
	Groups []struct {
		ID      uint32
		Leader  string
		Voters  []string
		Streams int
		Slots   int
	}
}

var (
	errStatus     = errors.New("no account of the cluster")
	errLeaderless = errors.New("some group has no leader")
	errNoLeader   = errors.New("no node leads")
)

// Status returns the node's view of the cluster.
func (n *Node) Status(ctx context.Context) (Status, error) {
	var s Status
	err := n.get(ctx, "/v1/cluster", &s)
	return s, err
}

func (s Status) state(node *Node) string {
	for _, m := range s.Members {
		if m.ID == strconv.Itoa(node.ID) {
			return m.State
		}
	}
	return "no member"
}

func (s Status) spread() error {
	for _, group := range s.Groups {
		want := min(3, len(s.Members))
		if group.ID == 0 {
			want = min(5, len(s.Members))
		}
		if len(group.Voters) != want {
			return fmt.Errorf("%w: group %d is on the nodes %v of %d", errNotSpread, group.ID, group.Voters, len(s.Members))
		}
	}
	return nil
}

// Leader returns the running node that leads the most groups, according to one node's possibly
// stale view.
func (c *Cluster) Leader(ctx context.Context) (*Node, error) {
	status, err := c.status(ctx)
	if err != nil {
		return nil, err
	}
	leads := map[string]int{}
	for _, group := range status.Groups {
		if group.Leader == "" {
			return nil, fmt.Errorf("%w: %d", errLeaderless, group.ID)
		}
		leads[group.Leader]++
	}
	var best *Node
	for _, node := range c.nodes {
		if count := leads[strconv.Itoa(node.ID)]; count > 0 && node.Alive() && (best == nil || count > leads[strconv.Itoa(best.ID)]) {
			best = node
		}
	}
	if best == nil {
		return nil, errNoLeader
	}
	return best, nil
}

// status returns the view of the first running node that responds.
func (c *Cluster) status(ctx context.Context) (status Status, err error) {
	err = errStatus
	for _, node := range c.nodes {
		if !node.Alive() {
			continue
		}
		if status, err = node.Status(ctx); err == nil {
			break
		}
	}
	return status, err
}

// commandPause follows each command, because polling with processes is expensive.
const commandPause = 200 * time.Millisecond

var (
	errMember    = errors.New("still a member")
	errNotActive = errors.New("not active yet")
	errNotSpread = errors.New("a group is not on as many nodes as it is to be")
)

// Remove removes a running or dead node from the cluster, and waits until it is no longer a member.
// Like Add, it may be called from any goroutine that has exclusive use of the node.
func (c *Cluster) Remove(ctx context.Context, node *Node) error {
	id := strconv.Itoa(node.ID)
	return harness.Poll(ctx, func(ctx context.Context) error {
		output, err := c.operate(ctx, node, "remove", id)
		if strings.Contains(output, "node "+id+" is not a member") {
			return nil
		}
		return cmp.Or(err, errMember)
	})
}

// Add adds a node with an empty disk to the cluster, starts it, and waits until it is active: a
// voter in all its assigned groups.
func (c *Cluster) Add(ctx context.Context, node *Node) error {
	if err := harness.Poll(ctx, func(ctx context.Context) error {
		_, err := c.operate(ctx, node, "add", fmt.Sprintf("%d=%s", node.ID, c.Network.Address(node.ID)))
		return err
	}); err != nil {
		return err
	}
	if err := node.Revive(ctx); err != nil {
		return fmt.Errorf("node %d joins: %w", node.ID, err)
	}
	return harness.Poll(ctx, func(ctx context.Context) error {
		status, err := node.Status(ctx) // the views of other nodes may predate its start
		if state := status.state(node); err == nil && state != "active" {
			err = fmt.Errorf("%w: node %d is %s", errNotActive, node.ID, state)
		}
		return err
	})
}

// AwaitSpread waits until each group has three voters and group 0 has five, or all members if there
// are fewer. The members must share an object store.
func (c *Cluster) AwaitSpread(ctx context.Context) error {
	return harness.Poll(ctx, func(ctx context.Context) error {
		status, err := c.status(ctx)
		if err != nil {
			return err
		}
		return status.spread()
	})
}

// AwaitLogged returns when one of the nodes has logged a text.
func (c *Cluster) AwaitLogged(ctx context.Context, text string) error {
	return harness.Poll(ctx, func(ctx context.Context) error {
		for _, node := range c.nodes {
			if strings.Contains(node.Output(), text) {
				return nil
			}
		}
		return fmt.Errorf("no node has logged %s", text)
	})
}

// Erase kills the node and deletes its data directory.
func (n *Node) Erase() error {
	n.Kill()
	return os.RemoveAll(n.Dir())
}

// operate runs "ursula ctl cluster" against the running nodes other than changed, and returns its
// output.
func (c *Cluster) operate(ctx context.Context, changed *Node, args ...string) (output string, err error) {
	var urls, secrets []string
	for _, node := range c.nodes {
		if node != changed && node.Alive() {
			urls, secrets = append(urls, node.AdminURL()), append(secrets, node.AdminSecret())
		}
	}
	if len(urls) == 0 {
		return "", errStatus
	}
	args = slices.Concat([]string{"ctl", "cluster"}, args, []string{
		"--no-wait", "--admin", strings.Join(urls, ","), "--secret-file", secrets[0]})
	defer harness.Sleep(ctx, commandPause)
	return harness.TryCommand(ctx, nil, args...)
}

// Digest summarizes the state of one replica.
type Digest struct {
	Applied uint64
	Bytes   int64
	SHA256  string
}

var (
	// ErrDiverged means that two replicas have different states at the same applied index.
	ErrDiverged = errors.New("replicas differ")
	errBehind   = errors.New("replicas have not applied as much as each other")
)

// catchUp is how long a digest request waits for the replica to apply the requested index.
const catchUp = 250 * time.Millisecond

// Digest returns the node's digest of a group, after waiting briefly for it to apply index from.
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

// CompareReplicas returns ErrDiverged if two running voters of a group have different states. It
// waits, until ctx is done, for them to reach the same applied index, so writes must have stopped.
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

// compare makes one attempt. It returns the applied index for which the next attempt should wait.
func (c *Cluster) compare(ctx context.Context, status Status, group int, from uint64) (uint64, error) {
	if group >= len(status.Groups) || len(status.Groups[group].Voters) == 0 {
		return from, errLeaderless
	}
	digests, err := c.digests(ctx, status.Groups[group].ID, status.Groups[group].Voters, from)
	if err != nil {
		return from, err
	}
	return compareDigests(digests)
}

// digests fetches a group's digest from all running voters concurrently.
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

// compareDigests returns the highest applied index, and an error if a replica lags or differs.
func compareDigests(digests map[int]Digest) (newest uint64, err error) {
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
