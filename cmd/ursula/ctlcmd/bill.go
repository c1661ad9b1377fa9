package ctlcmd

import (
	"fmt"
	"io"
	"text/tabwriter"

	"ursula/control/admin"
	"ursula/control/placement/place"
)

// printBills lists what the members have asked of an object store that charges for it, or the sum if they are many.
func printBills(w io.Writer, s admin.Status) error {
	table := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	listed, members := false, s.Members
	if len(members) > most {
		members = []place.MemberStatus{{ID: "all", Bill: total(members)}}
	}
	for _, m := range members {
		b := m.Bill
		if b == (place.Bill{}) {
			continue
		}
		if !listed {
			fmt.Fprintln(table, "\nREQUESTS TO S3 SINCE THE START\nNODE\tPUT\tLIST\tGET\tSTAT\tDELETE\tCOST")
			listed = true
		}
		fmt.Fprintf(table, "%s\t%d\t%d\t%d\t%d\t%d\t$%.4f\n", m.ID, b.Puts, b.Lists, b.Gets, b.Stats, b.Deletes, b.Dollars)
	}
	return table.Flush()
}

func total(members []place.MemberStatus) (sum place.Bill) {
	for _, m := range members {
		sum.Gets += m.Bill.Gets
		sum.Stats += m.Bill.Stats
		sum.Puts += m.Bill.Puts
		sum.Deletes += m.Bill.Deletes
		sum.Lists += m.Bill.Lists
		sum.Dollars += m.Bill.Dollars
	}
	return sum
}
