package cluster

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"ursula/integration/harness"
	"ursula/integration/s3server"
)

// TestTheHeartbeatTellsOfAllGroups has one node ask the leaders of groups that others lead.
func TestTheHeartbeatTellsOfAllGroups(t *testing.T) {
	t.Parallel()
	const groups = 6
	c := Start(t, Config{S3: s3server.Start(t), Args: []string{"--groups", fmt.Sprint(groups)}})
	harness.Await(t, func(context.Context) error {
		var heartbeat struct {
			Content struct{ Groups []struct{ Term, Age uint64 } }
		}
		text, err := os.ReadFile(filepath.Join(c.Store.Bucket.Dir, "heartbeat.json"))
		if err == nil {
			err = json.Unmarshal(text, &heartbeat)
		}
		if err != nil {
			return fmt.Errorf("%w: %w", errNotYet, err)
		}
		known := 0
		for _, g := range heartbeat.Content.Groups {
			if g.Term > 0 {
				known++
			}
		}
		if known < groups {
			return fmt.Errorf("%w: the heartbeat tells of %d groups", errNotYet, known)
		}
		return nil
	})
}
