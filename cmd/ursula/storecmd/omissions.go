package storecmd

import (
	"fmt"
	"io"
	"time"

	"ursula/core/cold/manifest"
)

// staleStatus is the age from which a group's status in a heartbeat should have been replaced.
const staleStatus = 2*manifest.HeartbeatEvery + manifest.HeartbeatTimeout

// printOmissions names the groups whose checkpoint may lack changes from before a time. The roots
// and the heartbeat, which may be empty, are the last before that time; beatAge is how long before.
func printOmissions(w io.Writer, roots map[int]*manifest.Root, groups int, beat *manifest.Heartbeat, beatAge time.Duration) {
	for g := range roots {
		groups = max(groups, g+1)
	}
	var behind, unknown []int
	var unseen time.Duration // the longest time that no status covers, among the other groups
	for g := range groups {
		root, status := roots[g], manifest.GroupStatus{}
		if root == nil {
			root = &manifest.Root{Store: beat.Store, Epoch: beat.Epoch}
		}
		if g < len(beat.Groups) && root.Store == beat.Store && root.Epoch == beat.Epoch {
			status = beat.Groups[g]
		}
		saved := status.Saved && root.Applied >= status.Applied
		switch age := beatAge + time.Duration(status.Age)*time.Millisecond; {
		case root.Stopped && root.Term >= status.Term && age > staleStatus:
			// The cluster had stopped, and this is its final checkpoint.
		case !saved && root.Applied < status.Confirmed, root.Applied <= status.Applied && (status.New || len(status.Ended) > 0):
			behind = append(behind, g)
		case !saved && status.Confirmed == 0 || age > staleStatus:
			unknown = append(unknown, g)
		default:
			unseen = max(unseen, age, time.Second)
		}
	}
	if len(behind) > 0 {
		fmt.Fprintf(w, "warning: the checkpoints of the groups %v may lack streams, appends and deletions from before that time: "+
			"the heartbeat shows that their logs went on\n", behind)
	}
	if len(unknown) > 0 {
		fmt.Fprintf(w, "warning: it is unknown whether the checkpoints of the groups %v lack changes from before that time: "+
			"no heartbeat of that time says\n", unknown)
	}
	if unseen > 0 {
		fmt.Fprintf(w, "note: any group may lack changes of the last %v before that time, which no heartbeat shows\n", unseen.Round(time.Second))
	}
	if len(behind)+len(unknown) > 0 || unseen > 0 {
		fmt.Fprintln(w)
	}
}
