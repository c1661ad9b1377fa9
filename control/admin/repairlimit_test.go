package admin_test

import (
	"context"
	"log/slog"
	"net/http/httptest"
	"strings"
	"testing"

	"ursula/control/admin"
	"ursula/core/cold/repair"
)

// replacing notes the size of the replacements that it gets.
type replacing struct {
	repair.Cluster
	size int
}

func (c *replacing) Replace(_ context.Context, _ uint32, with []repair.Replacement) ([]repair.Outcome, error) {
	for i := range with {
		c.size += with[i].Size()
	}
	return nil, repair.ErrRefused
}

// An empty replacement takes 3 bytes in a request, and 30 times as much in memory.
func TestReplacementsAreDecodedOnlyUpToTheirLimit(t *testing.T) {
	each, c := new(repair.Replacement).Size(), new(replacing)
	body := `{"with":[{}` + strings.Repeat(",{}", repair.MaxReplace/each+100) + `]}`
	r := httptest.NewRequest("POST", "/v1/repair/replace", strings.NewReader(body))
	r.Header.Set("Authorization", "Bearer secret")
	r.Header.Set("Content-Type", "application/json")
	admin.NewRepair(c, func() string { return "secret" }, slog.New(slog.DiscardHandler)).ServeHTTP(httptest.NewRecorder(), r)
	if c.size != repair.MaxReplace+each {
		t.Errorf("the cluster got %d bytes, want just more than its limit of %d", c.size, repair.MaxReplace)
	}
}
