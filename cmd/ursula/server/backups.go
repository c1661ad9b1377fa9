package server

import (
	"ursula/control/placement"
	"ursula/core/cold/backup"
	"ursula/core/node/replica"
)

// startBackups starts scheduled backups, if they are on, and returns the function that reports on
// them. A drill neither creates nor deletes any.
func (s *storage) startBackups() func() placement.BackupSchedule {
	schedule := s.config.Backups
	if schedule.Interval == 0 || s.config.Drill {
		return func() placement.BackupSchedule { return placement.BackupSchedule{} }
	}
	scheduler := &backup.Scheduler{
		Schedule: schedule,
		Manager:  s.node.Cold().Backups,
		Leads:    func() bool { return s.node.ReplicaSet().Leads(replica.MetadataGroup) },
		Now:      s.node.Now,
		Log:      s.log,
	}
	s.goUntil(stopBackups, scheduler.Run)
	return func() placement.BackupSchedule {
		overdue, last := scheduler.Overdue()
		return placement.BackupSchedule{Interval: int64(schedule.Interval.Seconds()), Keep: schedule.Keep, Last: last, Overdue: overdue}
	}
}
