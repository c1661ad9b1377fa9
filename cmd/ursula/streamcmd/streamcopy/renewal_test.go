package streamcopy

import (
	"fmt"
	"net/http"
	"testing"
)

// A suspect start that has lost nothing changes the incarnation of each stream that grows.
func TestACopyContinuesAcrossARenewal(t *testing.T) {
	for name, c := range map[string]struct{ before, after func(from, to *site) }{
		"appended": {},
		"trimmed past the copy": {after: func(from, _ *site) {
			from.compact("s/a", "state")
			from.append("s/a", change("insert", 11, 0))
		}},
		"compacted, and trimmed further at the destination": {before: func(from, to *site) {
			from.refold("s/a")
			to.refold("s/a")
			to.retain("s/a", to.header("s/a", "Stream-Next-Offset"))
		}},
	} {
		for variant := range 8 {
			sameRun, mayDelete, atDestination := variant&1 != 0, variant&2 != 0, variant&4 != 0
			t.Run(fmt.Sprint(name, "/", variant), func(t *testing.T) {
				from, to := newSites(t)
				from.create("s/a", asJSON, change("insert", 0, 0))
				r := newRun(from, to, mayDelete, "a")
				r.passes(t.Context(), 1)
				to.around = func(r *http.Request, serve func() *http.Response) (*http.Response, error) {
					expect(t, "the copy is deleted", r.Method == http.MethodDelete, false)
					return serve(), nil
				}
				if c.before != nil {
					c.before(from, to)
				}
				if from.store.Renew(); atDestination {
					to.store.Renew()
				}
				from.append("s/a", change("insert", 10, 0))
				if c.after != nil {
					c.after(from, to)
				}
				if !sameRun {
					r = newRun(from, to, mayDelete, "a")
				}
				r.finish(t, true)
				if c.after != nil {
					expect(t, "bootstrap", to.bootstrap("s/a"), from.bootstrap("s/a"))
				} else {
					expectRows(t, "rows", from, to)
				}
			})
		}
	}
}
