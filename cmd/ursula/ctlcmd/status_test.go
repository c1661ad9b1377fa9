package ctlcmd

import (
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"ursula/control/admin"
	"ursula/control/membership"
	"ursula/control/placement"
)

func TestTheStatusTellsOfSplits(t *testing.T) {
	s := admin.Status{Groups: []placement.GroupStatus{{ID: 0}, {ID: 1, Into: 3}, {ID: 2}}}
	var out strings.Builder
	if err := printStatus(&out, s, false); err != nil || !strings.Contains(out.String(), "\nSPLITTING\ngroup 1, into 1 and 3\n") {
		t.Errorf("%v\n%s", err, out.String())
	}
}

// A client chooses the key, which must not be able to control the operator's terminal.
func TestTheStatusNamesADominantKey(t *testing.T) {
	s := admin.Status{Groups: []placement.GroupStatus{{ID: 0}, {ID: 1, DominantKey: "acme/\u009b2J\u202ejobs"}}}
	const want = "\nNOT SPLIT\n" + `group 1 is too large, but most of it has the affinity key "acme/\u009b2J\u202ejobs"` + "\n"
	var out strings.Builder
	if err := printStatus(&out, s, false); err != nil || !strings.HasSuffix(out.String(), want) {
		t.Errorf("%v\n%s", err, out.String())
	}
}

// A node that has just started knows no groups. That must not pass for a cluster without problems.
func TestAnEmptyStatusProvesNothing(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, `{"node":"1"}`) }))
	defer server.Close()
	if _, _, err := shell(t, "cluster", "verify", "--admin", server.URL); !errors.Is(err, admin.ErrNoStatus) {
		t.Errorf("verify: %v", err)
	}
	if out, _, _ := shell(t, "cluster", "status", "--admin", server.URL); !strings.Contains(out, "not healthy: "+admin.ErrNoStatus.Error()) {
		t.Errorf("status:\n%s", out)
	}
}

func TestAnErrorWithSeveralCausesTakesOneLineOfTheStatus(t *testing.T) {
	full := placement.MemberStatus{Reachable: true, Disk: "d", Health: placement.Health{Unfit: "no room\nwrite failed"}}
	full.ID, full.State = "1", membership.Active
	s := admin.Status{Members: []placement.MemberStatus{full}, Groups: []placement.GroupStatus{{Leader: "1"}}}
	var out strings.Builder
	if err := printStatus(&out, s, false); err != nil || strings.Count(out.String(), "no room; write failed\n") != 2 {
		t.Errorf("%v; want the reason in the verdict and in the table:\n%s", err, out.String())
	}
}
