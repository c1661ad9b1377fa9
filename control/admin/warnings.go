package admin

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"ursula/control/placement"
	"ursula/core/base/quantity"
)

// DrillWarning is in the status and the log of a drill.
const DrillWarning = "this is a drill: subscriptions deliver nothing, and expiry, retention, compaction by key and scheduled backups are off. " +
	"If it is to replace the original, run ursula ctl promote, and restart it without --drill"

// Warnings lists what needs an operator, but leaves the status healthy. Scripts wait for a healthy
// status between the steps of a rollout, which may be what brings the fix.
func Warnings(s Status) []string {
	warnings := scheduleWarnings(s)
	if s.Drill {
		warnings = append(warnings, DrillWarning)
	}
	if s.ClusterPort == placement.PortOpen {
		warnings = append(warnings, "the cluster port has no certificates: everybody who reaches it may read and delete all streams (docs/operate/tls.md#turn-on-tls-between-servers)")
	}
	for _, m := range s.Members {
		if cause := m.Health.DeletionsOverdue; m.Reachable && cause != "" {
			warnings = append(warnings, fmt.Sprintf("objects are overdue for deletion on node %s, in %s", m.ID, cause))
		}
	}
	return warnings
}

// scheduleWarnings reports an overdue scheduled backup, and members with different schedules.
func scheduleWarnings(s Status) []string {
	warnings := []string{}
	var overdue *placement.BackupSchedule
	var schedules []string
	nodes := make(map[string][]string) // by schedule
	for _, m := range s.Members {
		if !m.Reachable {
			continue
		}
		b := m.Health.Backups
		if b.Overdue && (overdue == nil || b.Last.After(overdue.Last)) {
			overdue = &b
		}
		text := DescribeSchedule(time.Duration(b.Interval)*time.Second, b.Keep)
		if !slices.Contains(schedules, text) {
			schedules = append(schedules, text)
		}
		nodes[text] = append(nodes[text], m.ID)
	}
	if overdue != nil && overdue.Last.IsZero() {
		warnings = append(warnings, "a scheduled backup is overdue: none is known to be intact")
	} else if overdue != nil {
		warnings = append(warnings, "a scheduled backup is overdue: the newest intact one was begun at "+utc(overdue.Last))
	}
	for i, text := range schedules {
		schedules[i] = fmt.Sprintf("%s (node %s)", text, strings.Join(nodes[text], ", "))
	}
	if absent := absentSchedules(s); absent != "" {
		schedules = append(schedules, absent)
	}
	if len(schedules) > 1 {
		warnings = append(warnings, "the nodes' backup schedules differ, and backups are made at the interval of the leader of group 0: "+strings.Join(schedules, "; "))
	}
	return warnings
}

// absentSchedules returns what some member knows of the schedules of those that are down.
func absentSchedules(s Status) string {
	if !slices.ContainsFunc(s.Members, func(m placement.MemberStatus) bool { return !m.Reachable }) {
		return "" // the reports may lag
	}
	for _, m := range s.Members {
		if m.Reachable && m.Health.Backups.Absent != "" {
			return m.Health.Backups.Absent
		}
	}
	return ""
}

// DescribeSchedule returns a schedule of backups as warnings show it.
func DescribeSchedule(interval time.Duration, keep int) string {
	if interval == 0 {
		return "none"
	}
	return fmt.Sprintf("every %s, keep %d", quantity.FormatDuration(interval), keep)
}
