package ctlcmd

import (
	"strings"
	"testing"

	"ursula/control/admin"
	"ursula/control/placement"
)

func TestBills(t *testing.T) {
	s := admin.Status{Members: []placement.MemberStatus{{ID: "1"}, {ID: "2"}}}
	var out strings.Builder
	if err := printBills(&out, s); err != nil || out.String() != "" {
		t.Errorf("%v, printed %q without a bill", err, out.String())
	}
	s.Members[1].Bill = placement.Bill{Gets: 12345, Stats: 6, Puts: 789, Deletes: 1, Lists: 16, Dollars: 0.00896}
	const want = `
REQUESTS TO S3 SINCE THE START
NODE  PUT  LIST  GET    STAT  DELETE  COST
2     789  16    12345  6     1       $0.0090
`
	if err := printBills(&out, s); err != nil || out.String() != want {
		t.Errorf("%v, printed\n%s\nwant\n%s", err, out.String(), want)
	}
}
