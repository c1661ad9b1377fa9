package server

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"ursula/control/admin"
	"ursula/control/placement"
	"ursula/core/cold/backup"
	"ursula/core/node/replica"
)

// startBackups starts scheduled backups, if they are on, and returns the function that reports on
// them. A drill neither creates nor deletes any.
func (s *storage) startBackups(status func() placement.Status) func() placement.BackupSchedule {
	if manager := s.node.Cold().Backups; manager != nil {
		manager.Withheld = func() []string { return s.withheldObjects(status) }
		manager.Record = s.stores.Auditor.Record
		s.onStop(stopBackupChecks, manager.StopChecks)
	}
	schedule := s.config.Backups
	if schedule.Interval == 0 || s.node.Drill() {
		return func() placement.BackupSchedule { return placement.BackupSchedule{} }
	}
	scheduler := &backup.Scheduler{
		Schedule:  schedule,
		Manager:   s.node.Cold().Backups,
		Leads:     func() bool { return s.node.ReplicaSet().Leads(replica.MetadataGroup) },
		Now:       s.node.Now,
		Log:       s.log,
		Suspected: func() bool { return s.suspectsDamage(status) },
		Report:    s.stores.Auditor.Report,
		Record:    s.stores.Auditor.Record,
		Pacer:     s.pacer,
	}
	if s.config.Cluster.Enabled() {
		scheduler.Self = s.config.Cluster.NodeID
		scheduler.Members = func() []backup.Member { return backupMembers(status()) }
	}
	s.goUntil(stopBackups, scheduler.Run)
	return func() placement.BackupSchedule {
		overdue, last := scheduler.Overdue()
		return placement.BackupSchedule{
			Interval: int64(schedule.Interval.Seconds()), Keep: schedule.Keep, Last: last, Overdue: overdue,
			Absent: describeAbsent(scheduler.Absent()),
		}
	}
}

// describeAbsent returns placement.BackupSchedule.Absent.
func describeAbsent(members []backup.Member) string {
	var texts []string
	for _, m := range members {
		schedule := admin.DescribeSchedule(m.Schedule.Interval, m.Schedule.Keep)
		texts = append(texts, fmt.Sprintf("%s (node %s, which is down and still counts)", schedule, m.ID))
	}
	return strings.Join(texts, "; ")
}

// suspectsDamage reports whether this node or another member has unchecked reports of damage.
func (s *storage) suspectsDamage(status func() placement.Status) bool {
	if s.stores.Auditor.Suspects() > 0 {
		return true
	}
	suspects := func(m placement.MemberStatus) bool { return m.Reachable && m.Health.SuspectedObjects > 0 }
	return s.config.Cluster.Enabled() && slices.ContainsFunc(status().Members, suspects)
}

// withheldObjects returns the keys of the objects that this node has found archived or denied, and
// the first of each kind that the other members report.
func (s *storage) withheldObjects(status func() placement.Status) (keys []string) {
	if monitor := s.stores.Monitor; monitor != nil {
		for _, object := range monitor.Unreadable() {
			keys = append(keys, object.Key)
		}
	}
	if !s.config.Cluster.Enabled() {
		return keys
	}
	for _, m := range status().Members {
		for _, key := range []string{m.Health.ArchivedObjects.First, m.Health.RefusedObjects.First} {
			if m.Reachable && key != "" && !slices.Contains(keys, key) {
				keys = append(keys, key)
			}
		}
	}
	return keys
}

// backupMembers returns the schedules that the members report.
func backupMembers(status placement.Status) (members []backup.Member) {
	for _, m := range status.Members {
		reported := m.Health.Backups
		members = append(members, backup.Member{
			ID: m.ID,
			// A report without the state of the store is not from the member's health.Monitor.
			Reported: m.Reachable && m.Health.Store != "",
			Schedule: backup.Schedule{Interval: time.Duration(reported.Interval) * time.Second, Keep: reported.Keep},
		})
	}
	return members
}
