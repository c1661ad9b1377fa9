package placement_test

import (
	"encoding/json"
	"errors"
	"os"
	"reflect"
	"slices"
	"testing"
	"time"

	"ursula/control/membership"
	"ursula/control/placement"
)

var load = placement.Load{Bytes: 1 << 30, Streams: 5, Appends: 2.5}

func replicas() []placement.Replica {
	return []placement.Replica{
		{Group: 0, Leader: "1", Leads: true, Term: 3, Settled: true, Voters: []string{"1", "2"}, Learners: []string{"3"}, Last: 100, Applied: 90, Load: load},
		{Group: 1, Leader: "2", Voters: []string{"1", "2"}, Last: 7, Applied: 5},
		{Group: 2, Leader: "3", Voters: []string{"1"}, Last: 1},
	}
}

// The golden file is what nodes of version 1 have sent.
func TestTheGoldenReportIsStillRead(t *testing.T) {
	report := placement.NewReport(4, placement.Health{Unfit: "disk is full"}, placement.Cold{Unseen: 1, Missing: 3, Lost: 2}, replicas())
	text, err := report.Encode()
	if err != nil {
		t.Fatal(err)
	}
	const path = "testdata/report.v1.json"
	if *rewrite {
		if err := os.WriteFile(path, append(text, '\n'), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	want, err := os.ReadFile(path)
	var sent, golden any
	if err = errors.Join(err, json.Unmarshal(text, &sent), json.Unmarshal(want, &golden)); err != nil || !reflect.DeepEqual(sent, golden) {
		t.Errorf("%v\ngot %s", err, text)
	}
	if read, err := placement.DecodeReport(want); err != nil || !reflect.DeepEqual(read, report) {
		t.Errorf("read %+v, %v", read, err)
	}
	for _, bad := range []string{``, `[]`, `{"format":2}`, `{}`} {
		if _, err := placement.DecodeReport([]byte(bad)); !errors.Is(err, placement.ErrReport) {
			t.Errorf("%q: %v", bad, err)
		}
	}
}

func threeMembers(t *testing.T) membership.List {
	initialMembers := []membership.InitialMember{{ID: "1", Address: "a:1", Disk: "d1"}, {ID: "2", Address: "b:1", Disk: "d2"}, {ID: "3", Address: "c:1", Disk: "d3"}}
	r, err := membership.First("c", 3, initialMembers, time.Unix(0, 0))
	if err != nil {
		t.Fatal(err)
	}
	return r
}

// Leaders are believed about their groups, the one of the later term more; what
// nobody claims, is what the own replica says, and nothing is certain about it.
func TestTheUnfitTextOfRelease010ForAFailingStoreIsDropped(t *testing.T) {
	r, err := placement.DecodeReport([]byte(`{"format":1,"health":{"store":"failing"},"unfit":"its object store fails or has just recovered"}`))
	if want := (placement.Health{Store: placement.StoreFailing}); err != nil || r.Health != want {
		t.Errorf("health %+v, %v; want %+v", r.Health, err, want)
	}
}

func TestAViewIsPutTogetherFromReports(t *testing.T) {
	own := replicas()
	reports := map[string]placement.Report{
		"1": placement.NewReport(1, placement.Health{}, placement.Cold{Missing: 2}, own),
		"2": {Health: placement.Health{Unfit: "disk is full"},
			Logs: []placement.Log{{Group: 0, Last: 98, Applied: 60}, {Group: 1, Last: 9, Applied: 9}},
			Led: []placement.Led{{Group: 1, Term: 2, Settled: true, Voters: []string{"2"}},
				// The former leader has not noticed yet.
				{Group: 0, Term: 2, Settled: true, Voters: []string{"2"}}}},
	}
	v := placement.Assemble(threeMembers(t), placement.Slots{Of: []int{5, 4, 3, 2}, Into: []uint32{0, 3, 0, 0}}, own, reports)
	want := []placement.Group{
		{ID: 0, Slots: 5, Leader: "1", LeaderReported: true, Settled: true, Voters: []string{"1", "2"}, Learners: []string{"3"}, Open: []string{"1", "2"}, Load: load, Lag: map[string]uint64{"1": 0, "2": 30}, Committed: 90, Trailing: []string{"2"}},
		{ID: 1, Slots: 4, Into: 3, Leader: "2", LeaderReported: true, Settled: true, Voters: []string{"2"}, Open: []string{"1", "2"}, Lag: map[string]uint64{"1": 4, "2": 0}, Committed: 9},
		{ID: 2, Slots: 3, Leader: "3", Voters: []string{"1"}},
	}
	if !reflect.DeepEqual(v.Groups, want) {
		t.Errorf("groups\n%+v\nwant\n%+v", v.Groups, want)
	}
	if unserved := v.Unserved(own); !slices.Equal(unserved, []uint32{2}) {
		t.Errorf("unserved %v", unserved)
	}
	own[0].Leader = "2" // not by whom it says so
	if unserved := v.Unserved(own); !slices.Equal(unserved, []uint32{0, 2}) {
		t.Errorf("unserved %v", unserved)
	}
	shown := v.Input(3, true)
	wantShown := placement.Input{Replicas: 3, Shared: true, Splitting: true,
		Nodes: []placement.Node{{ID: "1", State: membership.Active, Ready: true}, {ID: "2", State: membership.Active, Ready: true, Full: true}, {ID: "3", State: membership.Active}},
		Groups: []placement.GroupLoad{
			{ID: 0, Slots: 5, Settled: true, Voters: []string{"1", "2"}, Bytes: 1 << 30, Streams: 5, Appends: 2.5, KeepWhole: true},
			{ID: 1, Slots: 4, Settled: true, Voters: []string{"2"}, KeepWhole: true},
			{ID: 2, Slots: 3}, // its leader does not answer
		}}
	if !reflect.DeepEqual(shown, wantShown) {
		t.Errorf("for the placement\n%+v\nwant\n%+v", shown, wantShown)
	}
	var answered []bool
	for _, m := range v.Members {
		answered = append(answered, m.Reachable)
	}
	if !slices.Equal(answered, []bool{true, true, false}) || v.Members[1].Health.Unfit == "" {
		t.Errorf("members %+v", v.Members)
	}
	if v.FullyJoined("2") || v.FullyRemoved("9") {
		t.Error("certain of a group whose leader does not tell")
	}
}

func TestAStatusSumsUp(t *testing.T) {
	own := replicas()
	r := threeMembers(t)
	report := placement.NewReport(1, placement.Health{}, placement.Cold{Missing: 2}, own)
	report.Bill = placement.Bill{Gets: 5, Dollars: 2e-6}
	v := placement.Assemble(r, placement.Slots{}, own, map[string]placement.Report{"1": report})
	s := placement.Summarize(r, v)
	one, _ := s.Member("1")
	one.Since = time.Time{}
	want := placement.MemberStatus{ID: "1", Address: "a:1", Disk: "d1", State: membership.Active, Reachable: true, Cold: placement.Cold{Missing: 2}, Bill: report.Bill, Leads: 1, Votes: 3, CaughtUp: 1}
	if one != want {
		t.Errorf("got %+v", one)
	}
	if three, ok := s.Member("3"); !ok || three.Reachable || three.Learns != 1 || three.Leads != 1 {
		t.Errorf("got %+v", three)
	}
}

func TestAStatusComparesTheVotersOfReplicas(t *testing.T) {
	three, four := []string{"1", "2", "3"}, []string{"1", "2", "3", "4"}
	leader := placement.Replica{Leader: "1", Leads: true, Term: 2, Settled: true, Voters: three, Last: 20, Agreed: placement.Span{From: 10, To: 20}}
	changing := leader
	changing.Settled, changing.Agreed = false, placement.Span{}
	for name, test := range map[string]struct {
		leader   placement.Replica
		voters   []string
		from, to uint64
		want     bool
	}{
		"the same in another order":      {leader, []string{"3", "1", "2"}, 10, 20, false},
		"other voters":                   {leader, four, 5, 20, true},
		"other voters, and lagging":      {leader, four, 5, 10, true},
		"before a change":                {leader, four, 5, 9, false},
		"asked after a later change":     {leader, four, 21, 22, false},
		"follower without a commit":      {leader, four, 0, 0, false},
		"leader that is making a change": {changing, four, 5, 20, false},
	} {
		follower := placement.Replica{Leader: "1", Voters: test.voters, Last: 20, Agreed: placement.Span{From: test.from, To: test.to}}
		reports := make(map[string]placement.Report)
		for id, r := range map[string]placement.Replica{"1": test.leader, "2": follower} {
			text, err := placement.NewReport(1, placement.Health{}, placement.Cold{}, []placement.Replica{r}).Encode()
			if err != nil {
				t.Fatal(err)
			}
			if reports[id], err = placement.DecodeReport(text); err != nil {
				t.Fatal(err)
			}
		}
		list := threeMembers(t)
		got := placement.Summarize(list, placement.Assemble(list, placement.Slots{}, nil, reports)).Groups[0].Mismatched
		if test.want && !slices.Equal(got, []string{"2"}) || !test.want && got != nil {
			t.Errorf("%s: mismatched are %v", name, got)
		}
	}
}

func TestAStatusHasUnfitBesideHealth(t *testing.T) {
	m := placement.MemberStatus{ID: "1", Health: placement.Health{Unfit: "disk is full", Condition: placement.Condition{DiskPressure: true}}}
	text, err := json.Marshal(m)
	var fields struct {
		ID, Unfit string
		Health    json.RawMessage
	}
	var read placement.MemberStatus
	if err = errors.Join(err, json.Unmarshal(text, &fields), json.Unmarshal(text, &read)); err != nil || read != m {
		t.Errorf("read %+v, %v", read, err)
	}
	if fields.ID != "1" || fields.Unfit != "disk is full" || string(fields.Health) != `{"condition":{"disk_pressure":true},"store_lag_seconds":0}` {
		t.Errorf("encoded as %s", text)
	}
}
