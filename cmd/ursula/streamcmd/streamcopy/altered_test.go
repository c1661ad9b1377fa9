package streamcopy

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
)

func TestTheLastPassAgreesWithANewRun(t *testing.T) {
	trim := func(s *site) { s.retain("s/a", s.header("s/a", "Stream-Next-Offset")) }
	for _, c := range []struct {
		name     string
		target   release
		change   func(from, to *site)
		succeeds bool
	}{
		{"retention", current, func(_, to *site) { trim(to) }, false},
		{"retention on another server", other, func(_, to *site) { trim(to) }, false},
		{"retention on both sides", current, func(from, to *site) { trim(from); trim(to) }, true},
		{"a snapshot", current, func(_, to *site) {
			to.do("PUT", "__ds/snapshot/s/a?offset="+to.header("s/a", "Stream-Next-Offset"), "own")
		}, true},
		{"a snapshot and a trim", current, func(_, to *site) { to.compact("s/a", "own") }, false},
		{"a fold and retention", current, func(_, to *site) { to.refold("s/a"); trim(to) }, false},
		{"two folds and retention", current, func(from, to *site) { from.refold("s/a"); to.refold("s/a"); trim(to) }, true},
		{"an append", current, func(_, to *site) { to.append("s/a", "1") }, false},
		{"a closure", current, func(_, to *site) { to.do("POST", "s/a", "", "Stream-Closed", "true") }, false},
		{"a deletion", current, func(_, to *site) { to.do("DELETE", "s/a", "") }, true},
		{"other data at the same offsets", current, replaceData, false},
		{"other data on another server", other, replaceData, false},
	} {
		for _, passes := range []int{0, 2} {
			t.Run(fmt.Sprint(c.name, ", passes ", passes), func(t *testing.T) {
				from, to := newSites(t)
				to.release = c.target
				from.create("s/a", asJSON, array(change("insert", 1, 0), change("update", 1, 1)))
				r := newRun(from, to, false, "a")
				r.passes(t.Context(), 1)
				c.change(from, to)
				from.append("s/a", change("insert", 2, 0))
				r.passes(t.Context(), passes)
				r.finish(t, c.succeeds)
				copyOnce(t, from, to, c.succeeds)
			})
		}
	}
}

func replaceData(_, to *site) {
	data := strings.Replace(to.retained("s/a"), `"value":1`, `"value":2`, 1)
	to.rebuild()
	to.create("s/a", asJSON, data)
}

func TestRetentionAtTheDestinationIsReportedWhileFollowing(t *testing.T) {
	from, to := newSites(t)
	from.create("s/a", asText, "one")
	r := newRun(from, to, true, "a")
	r.passes(t.Context(), 1)
	to.retain("s/a", to.header("s/a", "Stream-Next-Offset"))
	from.append("s/a", "two")
	r.passes(t.Context(), 1)
	expect(t, "advice", strings.Count(r.messages.String(), retainLater), 1)
	copyOnce(t, from, to, false, retainLater)
}

func TestTheLastPassDoesNotReadAgainAfterTheCopysOwnTrim(t *testing.T) {
	from, to := newSites(t)
	from.create("s/a", asText, "one")
	r := newRun(from, to, true, "a")
	r.passes(t.Context(), 1)
	from.compact("s/a", "state")
	from.append("s/a", strings.Repeat("x", 1<<20))
	r.passes(t.Context(), 1)
	expect(t, "status", to.try("GET", "s/a", "").status, http.StatusGone)
	to.cost()
	r.finish(t, true)
	if _, sent := to.cost(); sent > 10_000 {
		t.Errorf("the destination has sent %d bytes", sent)
	}
}
