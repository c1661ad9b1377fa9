package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"

	"ursula/integration/lib/harness"
	"ursula/integration/lib/s3server"
)

var errPlaced = errors.New("the groups are not where they are to be")

// TestOthersGetTheGroupsOfANodeThatIsGone kills one of five nodes, each of which has some of the
// groups. When it is back, it gives up what others have now, and gets another share.
func TestOthersGetTheGroupsOfANodeThatIsGone(t *testing.T) {
	harness.Parallel(t)
	c := Start(t, Config{Nodes: 5, S3: s3server.Start(t), Args: append(smallFlags(), "--replace-after", "3s")})
	writers := scribes(t, c, 4, 1000)
	measure(t, writers, 20)
	awaitVotes(t, c, "5", true)
	c.Node(5).Kill()
	awaitVotes(t, c, "5", false)
	measure(t, writers, 20)
	c.Node(5).Restart()
	awaitVotes(t, c, "5", true)
	measure(t, writers, 20)
	requireEqualReplicas(t, c)
	for _, w := range writers {
		w.require(t, c)
	}
}

// awaitVotes returns when every group but the first has three voters, with the node among those of
// some, or of none.
func awaitVotes(t *testing.T, c *Cluster, node string, some bool) {
	t.Helper()
	harness.Await(t, func(ctx context.Context) error {
		status, err := c.status(ctx)
		votes := false
		for _, group := range status.Groups {
			if group.ID == 0 {
				continue // it is on all five nodes, and there is no other to take its place
			}
			votes = votes || slices.Contains(group.Voters, node)
			if len(group.Voters) != 3 {
				err = errors.Join(err, fmt.Errorf("%w: group %d is on %v", errPlaced, group.ID, group.Voters))
			}
		}
		if err == nil && votes != some {
			err = fmt.Errorf("%w: node %s votes: %v", errPlaced, node, votes)
		}
		return err
	})
}
