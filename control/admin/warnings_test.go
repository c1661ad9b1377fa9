package admin_test

import (
	"slices"
	"strconv"
	"testing"
	"time"

	"ursula/control/admin"
	"ursula/control/placement"
)

func TestBackupSchedulesCauseWarningsAndNoProblems(t *testing.T) {
	fine := placement.BackupSchedule{Interval: 60, Keep: 7, Last: time.Unix(0, 0)}
	late, never := fine, placement.BackupSchedule{Interval: 60, Keep: 7, Overdue: true}
	late.Overdue = true
	for _, c := range []struct {
		members []placement.BackupSchedule
		want    []string
	}{
		{[]placement.BackupSchedule{{}, {}}, nil},
		{[]placement.BackupSchedule{fine, fine}, nil},
		{[]placement.BackupSchedule{never, late}, []string{"a scheduled backup is overdue: the newest intact one was begun at 1970-01-01T00:00:00Z"}},
		{[]placement.BackupSchedule{{}, never, never}, []string{
			"a scheduled backup is overdue: none is known to be intact",
			"the nodes' backup schedules differ, and backups are made at the interval of the leader of group 0: none (node 0); every 1m, keep 7 (node 1, 2)",
		}},
	} {
		var s admin.Status
		s.Members = []placement.MemberStatus{{}} // an unreachable member reports nothing
		for i, b := range c.members {
			var m placement.MemberStatus
			m.ID, m.Reachable, m.Health.Backups = strconv.Itoa(i), true, b
			s.Members = append(s.Members, m)
			if problems := admin.HealthProblems(m.Health); len(problems) > 0 {
				t.Errorf("%+v would block a rollout: %q", b, problems)
			}
		}
		if got := admin.Warnings(s); !slices.Equal(got, c.want) {
			t.Errorf("%+v: got %q, want %q", c.members, got, c.want)
		}
	}
}

func TestOverdueDeletionsCauseAWarningAndNoProblem(t *testing.T) {
	var m placement.MemberStatus
	m.ID, m.Reachable, m.Health.DeletionsOverdue = "a", true, `group 3: backup "b" is unfinished`
	var s admin.Status
	s.Members = []placement.MemberStatus{m}
	want := []string{`objects are overdue for deletion on node a, in group 3: backup "b" is unfinished`}
	if got, problems := admin.Warnings(s), admin.HealthProblems(m.Health); !slices.Equal(got, want) || len(problems) > 0 {
		t.Errorf("the warnings are %q, and the problems %q", got, problems)
	}
}

func TestTheScheduleOfAMemberThatIsDownIsNamed(t *testing.T) {
	var up, down placement.MemberStatus
	up.ID, up.Reachable, down.ID = "1", true, "2"
	up.Health.Backups = placement.BackupSchedule{Interval: 60, Keep: 1, Absent: "every 1m, keep 3 (node 2)"}
	var s admin.Status
	s.Members = []placement.MemberStatus{up, down}
	want := []string{"the nodes' backup schedules differ, and backups are made at the interval of the leader of group 0: " +
		"every 1m, keep 1 (node 1); every 1m, keep 3 (node 2)"}
	if got := admin.Warnings(s); !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
	s.Members = s.Members[:1]
	if got := admin.Warnings(s); len(got) != 0 {
		t.Errorf("after the member's removal: %q", got)
	}
}

func TestOnlyAnOpenClusterPortCausesAWarning(t *testing.T) {
	for port, want := range map[placement.PortAccess]int{"": 0, placement.PortTLS: 0, placement.PortLoopback: 0, placement.PortOpen: 1} {
		if got := admin.Warnings(admin.Status{ClusterPort: port}); len(got) != want {
			t.Errorf("%q: got %q, want %d warnings", port, got, want)
		}
	}
}
