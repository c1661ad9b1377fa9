package admin_test

import (
	"io"
	"net/http"
	"net/http/httptest"
	"testing"

	"ursula/control/admin"
	"ursula/control/membership"
	"ursula/control/placement"
)

// A new member is active before it has groups, so that alone does not make it safe to replace the
// next disk.
func TestAReplacementEndsWhenAllGroupsHaveTheirVoters(t *testing.T) {
	var s admin.Status
	for _, id := range []string{"1", "2", "3", "4"} {
		s.Members = append(s.Members, placement.MemberStatus{ID: id, State: membership.Active})
	}
	s.PerGroup, s.Groups = 3, []placement.GroupStatus{{Settled: true, Voters: []string{"1", "2", "3"}}, {ID: 1, Settled: true, Voters: []string{"1", "2"}}}
	goal := admin.Replaced("4", "4", 0)
	if reached, progress := goal(s); reached || progress != "1 of 2 groups lack a voter" {
		t.Errorf("with two voters: %v, %q", reached, progress)
	}
	s.Groups[1].Voters, s.Groups[1].Settled = []string{"1", "2", "4"}, false
	if reached, _ := goal(s); reached {
		t.Error("an uncommitted promotion counts")
	}
	s.Groups[1].Settled = true
	if reached, progress := goal(s); !reached {
		t.Errorf("with three voters: %q", progress)
	}
}

// A status from before the change has the old member as active.
func TestAReplacementAwaitsItsMemberList(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, `{"member_list":7}`) }))
	defer server.Close()
	client, err := admin.NewClient("", server.URL)
	if err != nil {
		t.Fatal(err)
	}
	list, err := client.Replace(t.Context(), "1", membership.Peer{ID: "1", Address: "a:1"})
	if err != nil {
		t.Fatal(err)
	}
	var s admin.Status
	s.Members = []placement.MemberStatus{{ID: "1", State: membership.Active}}
	s.Groups = []placement.GroupStatus{{Settled: true, Voters: []string{"1"}}}
	for s.MemberList = 6; s.MemberList <= 7; s.MemberList++ {
		if reached, progress := admin.Replaced("1", "1", list)(s); reached != (s.MemberList == 7) {
			t.Errorf("with version %d of the member list: %v, %q", s.MemberList, reached, progress)
		}
	}
}

// A node that has just started reports no members and no groups.
func TestAnEmptyStatusReachesNoGoal(t *testing.T) {
	for i, goal := range []admin.Goal{
		admin.AllVoters, admin.Healthy, admin.MayRestart("1"), admin.Restarted("1"),
		admin.Joined("1", 1), admin.Left("1", 1), admin.Replaced("1", "2", 1), admin.Drained("1", 1), admin.Undrained("1", 1),
	} {
		if reached, progress := goal(admin.Status{}); reached {
			t.Errorf("goal %d: %s", i, progress)
		}
	}
}
