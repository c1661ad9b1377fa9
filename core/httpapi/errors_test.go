package httpapi

import (
	"fmt"
	"os"
	"strings"
	"testing"
)

// TestEveryCodeIsInTheDocs compares the table of errors with the one for clients, who may rely on
// codes and statuses.
func TestEveryCodeIsInTheDocs(t *testing.T) {
	page, err := os.ReadFile("../../docs/reference/errors.md")
	if err != nil {
		t.Fatal(err)
	}
	documented := make(map[string]bool)
	for line := range strings.Lines(string(page)) {
		if cells := strings.Split(line, "|"); len(cells) > 3 {
			for code := range strings.SplitSeq(cells[2], ",") {
				documented[strings.TrimSpace(cells[1])+" "+strings.Trim(code, " `")] = true
			}
		}
	}
	for _, a := range errorTable {
		if row := fmt.Sprint(a.Status, " ", a.Code); !documented[row] {
			t.Errorf("docs/reference/errors.md lacks %s", row)
		}
	}
}
