package admin_test

import (
	"slices"
	"testing"
	"time"

	"ursula/control/admin"
	"ursula/control/membership"
	"ursula/control/placement"
)

// threeInS3 is a healthy cluster whose members share a store.
func threeInS3() (s admin.Status) {
	ids := []string{"1", "2", "3"}
	for _, id := range ids {
		s.Members = append(s.Members, placement.MemberStatus{
			ID: id, State: membership.Active, Reachable: true, Votes: 1, CaughtUp: 1,
			Cold: placement.Cold{Store: "s3://bucket"}, Health: placement.Health{Store: placement.StoreOK, Lag: 900, LagLimit: 900},
		})
	}
	s.Groups = []placement.GroupStatus{{Leader: "1", Voters: ids, Settled: true}}
	return s
}

// TestProblemsDoNotStopARollout lists each problem, and still lets members restart.
func TestProblemsDoNotStopARollout(t *testing.T) {
	if problems := admin.Problems(threeInS3()); len(problems) > 0 {
		t.Fatal(problems)
	}
	then := time.Date(2020, 1, 2, 3, 4, 5, 0, time.UTC)
	for want, health := range map[string]placement.Health{
		"the object store has been failing since 2020-01-02T03:04:05Z: denied  [2J": {
			Store: placement.StoreFailing, FailingSince: then, StoreError: "denied\n\x1b[2J",
		},
		"the oldest change that is not in the object store is 15m1s old":                                  {Lag: 901, LagLimit: 900},
		"missing or damaged objects: a.cold and 2 more":                                                   {MissingObjects: placement.Damage{Count: 3, First: "a.cold"}},
		"the heartbeat cannot be written (see the log): the object store may limit the versions of a key": {HeartbeatFailing: true},

		"missing or damaged objects: 3":                {MissingObjects: placement.Damage{Count: 3}},
		"missing or damaged manifest roots: root.json": {DamagedRoots: placement.Damage{Count: 1, First: "root.json"}},
		`the TLS certificate "CN=a" (cluster) expired at 2020-01-02T03:04:05Z`: {
			Certificate: placement.Certificate{Use: "cluster", Subject: "CN=a", Expires: then, Expiring: true},
		},
	} {
		s := threeInS3()
		s.Members[1].Health = health
		if got := admin.Problems(s); !slices.Equal(got, []string{"node 2: " + want}) {
			t.Errorf("got %q, want %q", got, want)
		}
		for _, goal := range []admin.Goal{admin.Healthy, admin.MayRestart("1"), admin.Restarted("2")} {
			if ok, why := goal(s); !ok {
				t.Errorf("%s: a rollout waits: %s", want, why)
			}
		}
	}
}

// TestLockedOutMembersCanBeRestarted lets a fix of the credentials through, and wrong ones no
// further than one node.
func TestLockedOutMembersCanBeRestarted(t *testing.T) {
	s := threeInS3()
	s.Members[1].Cold.Unseen, s.Members[1].Health.Store = 1, placement.StoreFailing
	check := func(what string, goal admin.Goal, want bool) {
		t.Helper()
		if ok, why := goal(s); ok != want {
			t.Errorf("%s: %v, %s", what, ok, why)
		}
	}
	check("restart the member", admin.MayRestart("2"), true)
	check("restart another one", admin.MayRestart("1"), true)
	check("go on after the member", admin.Restarted("2"), false)
	check("go on after another one", admin.Restarted("1"), true)
	check("healthy", admin.Healthy, false)

	s.Members[2].Cold.Store = "" // it is the only one left with some objects if node 1 stops
	check("restart the member during a migration", admin.MayRestart("2"), true)
	check("restart another one during a migration", admin.MayRestart("1"), false)
}

func TestMismatchedVotersAreAProblem(t *testing.T) {
	s := threeInS3()
	s.Groups[0].Mismatched = []string{"2", "3"}
	want := "replicas disagree about the voters in 1 of 1 groups: in group 0, leader 1 differs from 2, 3; see docs/operate/troubleshooting-cluster.md"
	if got := admin.Problems(s); !slices.Equal(got, []string{want}) {
		t.Errorf("got %q", got)
	}
	if ok, why := admin.MayRestart("1")(s); !ok {
		t.Errorf("the upgrade that prevents further mismatches waits: %s", why)
	}
}

func TestOnlyTheMemberThatIsBehindMayRestart(t *testing.T) {
	s := threeInS3()
	check := func(what string, goal admin.Goal, want string) {
		t.Helper()
		if _, why := goal(s); why != want {
			t.Errorf("%s: %s", what, why)
		}
	}
	const allowed, waits = "all is well", "node 3 has caught up in 0 of 1 groups"
	s.Members[2].CaughtUp, s.Groups[0].Behind = 0, []string{"3"}
	check("restart the member", admin.MayRestart("3"), allowed)
	check("go on after it", admin.Restarted("3"), waits)
	s.Members[2].Health.Slow = "its syncs take 300ms"
	check("go on after a slow member", admin.Restarted("3"), allowed)
	check("restart another one", admin.MayRestart("2"), waits)
	s.Members[1].CaughtUp, s.Groups[0].Behind = 0, []string{"2", "3"}
	check("restart one of two that are behind", admin.MayRestart("2"), waits)
}

func TestDiskPressureBlocksOnlyRestartsThatCostAQuorum(t *testing.T) {
	const warning, full = "disk pressure: the disk has 300 MiB free", "disk pressure: no room to write to: ENOSPC"
	for _, c := range []struct {
		third            string // the others have the warning
		itself, another  bool   // may restart
		restarted, first bool
	}{
		{third: warning, itself: true, another: true, restarted: true},
		{third: full, itself: true, first: true},
		{third: "it is stopping"},
		{third: "its disk has stalled for 9 s"},
	} {
		s := threeInS3()
		s.Members[0].Health.Unfit, s.Members[1].Health.Unfit, s.Members[2].Health.Unfit = warning, warning, c.third
		got := c
		got.itself, _ = admin.MayRestart("3")(s)
		got.another, _ = admin.MayRestart("1")(s)
		got.restarted, _ = admin.Restarted("3")(s)
		if got.first = s.RestartsFirst("3"); got != c {
			t.Errorf("got %+v, want %+v", got, c)
		}
		if len(admin.Problems(s)) == 0 {
			t.Errorf("%s: the operator is not told", c.third)
		}
	}
}

func TestAWarningHidesNoOtherProblem(t *testing.T) {
	s := threeInS3()
	s.Members[0].Health.Unfit, s.Members[2].CaughtUp = "disk pressure: the disk has 300 MiB free", 0
	want := []string{"node 3 has caught up in 0 of 1 groups", "node 1: it is under disk pressure, but stores entries"}
	if got := admin.Problems(s); !slices.Equal(got, want) {
		t.Errorf("got %q", got)
	}
}
