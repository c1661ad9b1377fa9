package server

import (
	"strings"
	"testing"
	"time"

	"ursula/cmd/ursula/config"
	"ursula/control/admin"
	"ursula/control/placement"
	"ursula/core/node/datadir"
	"ursula/core/storage/vfs"
)

// awaitStatus waits until the status in JSON has had each of the texts.
func awaitStatus(t *testing.T, s running, texts ...string) {
	t.Helper()
	for deadline := time.Now().Add(time.Minute); len(texts) > 0; time.Sleep(20 * time.Millisecond) {
		if out, err := ctl(t, s, "", "cluster", "status", "--json"); strings.Contains(out, texts[0]) {
			texts = texts[1:]
		} else if time.Now().After(deadline) {
			t.Fatalf("%v; want %q in:\n%s", err, texts[0], out)
		}
	}
}

func TestAStandaloneNodeCreatesAScheduledBackupExceptInADrill(t *testing.T) {
	t.Parallel()
	k := plain(t)
	k.Cold.Store.URL, k.Backups.Interval, k.Drill = "dir:"+t.TempDir(), time.Hour, true
	s := run(t, k)[0]
	if s.stops[stopBackups] != nil || s.monitor.Health().Backups != (placement.BackupSchedule{}) {
		t.Error("a drill follows the schedule")
	}
	s.end()

	k.Drill = false
	s = run(t, k)[0]
	if s.stops[stopBackups] != nil {
		t.Error("a start without the flag has ended the drill")
	}
	s.end()
	if err := datadir.Promote(vfs.OS{}, k.Data); err != nil {
		t.Fatal(err)
	}
	for range 2 { // a restart adds none
		s = run(t, k)[0]
		awaitStatus(t, s, `"last":`, `"warnings": []`)
		awaitBackup(t, s.node.Cold().Backups, func(all []admin.Backup) bool {
			return len(all) == 1 && all[0].Complete() && strings.HasPrefix(all[0].Name, "scheduled-")
		})
		if got := s.monitor.Metrics(); got.BackupOverdue != 0 || got.BackupAgeLimit != 90*60 {
			t.Errorf("the gauges are %+v", got)
		}
		s.end()
	}
}

func TestMembersWithDifferentBackupSchedulesAreReported(t *testing.T) {
	t.Parallel()
	store, keep := inS3(t), 0
	servers := run(t, trio(t, func() config.Config {
		k := plain(t)
		keep++
		k.Cold.Store, k.Backups.Interval, k.Backups.Keep = store, time.Hour, keep
		return k
	})...)
	awaitStatus(t, servers[0], "backup schedules differ", `"last":`, `"healthy": true`)
	awaitBackup(t, servers[1].node.Cold().Backups, func(all []admin.Backup) bool { return len(all) == 1 && all[0].Complete() })
	if out, err := ctl(t, servers[0], "", "cluster", "status"); !strings.Contains(out, "\nwarning: the nodes' backup schedules differ") {
		t.Errorf("%v\n%s", err, out)
	}
}
