package admin_test

import (
	"testing"

	"ursula/control/admin"
	"ursula/control/membership"
	"ursula/control/placement"
)

// A new member is active before it has groups, so that alone does not make it safe to replace the next disk.
func TestAReplacementEndsWhenAllGroupsHaveTheirVoters(t *testing.T) {
	var s admin.Status
	for _, id := range []string{"1", "2", "3", "4"} {
		s.Members = append(s.Members, placement.MemberStatus{ID: id, State: membership.Active})
	}
	s.PerGroup, s.Groups = 3, []placement.GroupStatus{{Voters: []string{"1", "2", "3"}}, {ID: 1, Voters: []string{"1", "2"}}}
	goal := admin.Replaced("4", "4", 0)
	if reached, progress := goal(s); reached || progress != "1 of 2 groups lack a voter" {
		t.Errorf("with two voters: %v, %q", reached, progress)
	}
	s.Groups[1].Voters = []string{"1", "2", "4"}
	if reached, progress := goal(s); !reached {
		t.Errorf("with three voters: %q", progress)
	}
}
