package streamcopy

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"testing"

	"ursula/integration/lib/testtier"
)

func change(operation string, key, value int) string {
	return fmt.Sprintf(`{"type":"t","key":"%d","value":%d,"headers":{"operation":%q}}`, key, value, operation)
}

// live returns the last messages of the rows that a new reader gets, in their order.
func (s *site) live(name string) (all []string) {
	s.t.Helper()
	for _, m := range s.messages(name, "-1") {
		var c struct{ Key string }
		if err := json.Unmarshal([]byte(m), &c); err != nil {
			s.t.Fatal(err)
		}
		all = slices.DeleteFunc(all, func(m string) bool { return strings.Contains(m, `"key":"`+c.Key+`"`) })
		if !strings.Contains(m, "delete") {
			all = append(all, m)
		}
	}
	return all
}

// refold folds a stream up to its tail, unless its fold ends there.
func (s *site) refold(name string) {
	s.t.Helper()
	if s.header(name, "Stream-Compacted-Offset") != s.header(name, "Stream-Next-Offset") {
		s.fold(name, s.live(name)...)
	}
}

// compacted creates a stream with six rows that is folded at its tail, and trimmed up to its last
// append.
func (s *site) compacted(name string) {
	var rows []string
	for key := range 8 {
		rows = append(rows, change("insert", key, 0))
	}
	first := s.create(name, asJSON, array(rows...))
	s.append(name, array(change("delete", 6, 0), change("delete", 7, 0), change("update", 1, 1)))
	s.refold(name)
	s.retain(name, first)
}

func expectRows(t *testing.T, what string, from, to *site) {
	t.Helper()
	expect(t, what, array(to.live("s/a")...), array(from.live("s/a")...))
}

// kill makes a run that ends after some requests to the destination. The last one is served.
func kill(t *testing.T, from, to *site, requests int) (killed bool) {
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	to.around = func(_ *http.Request, serve func() *http.Response) (*http.Response, error) {
		response := serve()
		if requests--; requests == 0 {
			cancel()
			return nil, errors.New("killed")
		}
		return response, nil
	}
	newRun(from, to, false, "a").passes(ctx, 1)
	to.around = nil
	return requests <= 0
}

func TestACopyOfAFoldResumesAfterAKillAtAnyStep(t *testing.T) {
	testtier.Slow(t)
	for variant := range 8 {
		offsets, split, replaced := variant&1 != 0, variant&2 != 0, variant&4 != 0
		for requests, killed := 1, true; killed; requests++ {
			from, to := newSite(t, "source", 0), newSite(t, "destination", map[bool]int64{true: 200}[split])
			from.settings.MessageOffsets, to.settings.MessageOffsets = true, false
			if offsets {
				from.settings, to.settings = to.settings, from.settings
			}
			from.compacted("s/a")
			from.append("s/a", array(change("update", 2, 2), change("delete", 3, 0)))
			from.append("s/a", change("update", 4, 2))
			want := array(from.messages("s/a", "-1")...)
			killed = kill(t, from, to, requests)
			what, stored := fmt.Sprintf("variant %d, %d requests", variant, requests), 0
			if to.try("HEAD", "s/a", "").ok() {
				stored = len(to.messages("s/a", "-1"))
			}
			if replaced {
				from.append("s/a", change("delete", 0, 0))
				from.refold("s/a")
			}
			if replaced && split && 0 < stored && stored < 6 {
				copyOnce(t, from, to, false, "only a part of a fold")
				if r := newRun(from, to, true, "a"); r.cutOver(t.Context()) != nil {
					t.Fatal(what, &r.messages)
				}
			}
			copyOnce(t, from, to, true)
			if expectRows(t, what, from, to); !replaced {
				expect(t, what, to.written("s/a"), want)
			}
			if t.Failed() {
				t.Fatal(what)
			}
		}
	}
}

func TestAMirrorOfACompactedStreamHasItsRows(t *testing.T) {
	testtier.Slow(t)
	refusals, folds := 0, 0
	for seed := range uint64(48) {
		random := rand.New(rand.NewPCG(seed, 1))
		from, to := newSites(t)
		from.shortenPages([]int{100, 700, pageBytes}[seed%3])
		ends := []string{from.create("s/a", asJSON, change("insert", 0, 0))}
		first, copied := -1, -1 // indexes of ends
		r := newRun(from, to, false, "a")
		for step := range 14 {
			for range 1 + random.IntN(3) {
				var changes []string
				for range 1 + random.IntN(4) {
					changes = append(changes, change([]string{"insert", "update", "delete"}[random.IntN(3)], 1+random.IntN(6), step*int(seed%2)))
				}
				from.settings.MessageOffsets = random.IntN(2) == 0
				ends = append(ends, from.append("s/a", array(changes...)))
			}
			if step == 0 || random.IntN(2) == 0 {
				from.refold("s/a")
				if at := len(ends) - 1 - random.IntN(8); at > first {
					from.retain("s/a", ends[at])
					first = at
				}
			}
			if random.IntN(4) == 0 {
				continue
			}
			if random.IntN(2) == 0 {
				r = newRun(from, to, false, "a")
			}
			to.settings.MessageOffsets = random.IntN(2) == 0
			if copied >= 0 && first > copied {
				refusals++
				before := to.header("s/a", "Stream-Next-Offset")
				r.finish(t, false, "would lack rows", "use --delete")
				expect(t, "the refused copy", to.header("s/a", "Stream-Next-Offset"), before)
				r = newRun(from, to, true, "a")
			}
			if r.passes(t.Context(), 1); strings.Contains(r.messages.String(), "begins with the source's fold") {
				folds++
			}
			expectRows(t, "rows", from, to)
			if r.Delete || random.IntN(2) == 0 {
				r.finish(t, true)
				r = newRun(from, to, false, "a")
			}
			if copied = len(ends) - 1; seed%4 < 2 && random.IntN(2) == 0 {
				to.refold("s/a")
				to.retain("s/a", to.header("s/a", "Stream-Next-Offset"))
			}
			if t.Failed() {
				t.Fatalf("seed %d, step %d: %s", seed, step, &r.messages)
			}
		}
	}
	if refusals < 20 || folds < 100 {
		t.Errorf("only %d refusals and %d copies of folds", refusals, folds)
	}
}

func TestAFoldOfSeveralPagesIsOneAppend(t *testing.T) {
	testtier.Slow(t)
	from, to := newSites(t)
	to.settings.MessageOffsets = true
	var rows []string
	for key := range 5 {
		rows = append(rows, strings.Replace(change("insert", key, 0), `"value":0`, `"value":"`+strings.Repeat("v", pageBytes/4)+`"`, 1))
	}
	first := from.create("s/a", asJSON, array(rows...))
	from.fold("s/a", rows...)
	from.retain("s/a", first)
	from.append("s/a", change("delete", 0, 0))
	copyOnce(t, from, to, true)
	expect(t, "data", to.written("s/a"), array(append(rows, change("delete", 0, 0))...))
	expect(t, "appends", to.appends("s/a"), "[5 1]")
}

func TestAFoldIsReplacedWhileItIsRead(t *testing.T) {
	for requests := 1; requests < 20; requests++ {
		from, to := newSites(t)
		from.compacted("s/a")
		from.append("s/a", change("update", 2, 2))
		from.shortenPages([]int{150, pageBytes}[requests%2])
		inner, left := from.around, requests
		from.around = func(r *http.Request, serve func() *http.Response) (*http.Response, error) {
			if left--; left == 0 {
				from.append("s/a", change("delete", 0, 0))
				from.refold("s/a")
			}
			return inner(r, serve)
		}
		copyOnce(t, from, to, true)
		left = -1
		copyOnce(t, from, to, true)
		expectRows(t, fmt.Sprint("after request ", requests), from, to)
	}
}

func TestAFoldIsVerifiedAgainstWhatWasRead(t *testing.T) {
	for _, replaced := range []bool{false, true} {
		for _, damage := range []string{`"value":9,"headers":{"offset":"a"`, `"value":1,"headers":{"offset":"b"`} {
			from, to := newSites(t)
			const intact = `"value":1,"headers":{"offset":"a"`
			from.compacted("s/a")
			from.append("s/a", `{"type":"t","key":"1",`+intact+`,"operation":"update"}}`)
			from.refold("s/a")
			to.around = func(r *http.Request, serve func() *http.Response) (*http.Response, error) {
				if r.Method == http.MethodPost {
					body, _ := io.ReadAll(r.Body)
					r.Body = io.NopCloser(strings.NewReader(strings.Replace(string(body), intact, damage, 1)))
					if replaced {
						from.append("s/a", change("update", 2, 2))
						from.refold("s/a")
					}
				}
				return serve(), nil
			}
			r := newRun(from, to, true, "a")
			r.passes(t.Context(), 1)
			r.finish(t, false, "another fold than the source had")
			if !replaced {
				copyOnce(t, from, to, false, "another fold than the source had")
			}
		}
	}
}

func TestATrimPastTheCheckpointOfAKilledRunLosesNoRows(t *testing.T) {
	refusals := 0
	for requests, killed := 1, true; killed; requests++ {
		from, to := newSites(t)
		from.settings.MessageOffsets, to.settings.MessageOffsets = true, true
		from.compacted("s/a")
		first := from.append("s/a", array(change("delete", 2, 0), change("delete", 3, 0)))
		from.append("s/a", change("update", 4, 2))
		from.append("s/a", change("update", 5, 2))
		killed = kill(t, from, to, requests)
		from.refold("s/a")
		from.retain("s/a", first)
		if r := newRun(from, to, true, "a"); r.cutOver(t.Context()) == nil {
			expectRows(t, fmt.Sprint("after request ", requests), from, to)
		} else if refusals++; !strings.Contains(r.messages.String(), "delete it yourself") {
			t.Error(&r.messages)
		}
	}
	expect(t, "refusals", refusals, 1)
}

func TestADestinationThatTrimsRowsFails(t *testing.T) {
	from, to := newSites(t)
	from.compacted("s/a")
	r := newRun(from, to, true, "a")
	r.passes(t.Context(), 1)
	to.retain("s/a", to.header("s/a", "Stream-Next-Offset"))
	r.finish(t, false, "needs compact_state")
	copyOnce(t, from, to, false, "needs compact_state")
}

func TestALateCopyIsNotTakenForOneWithAllRows(t *testing.T) {
	from, to := newSites(t)
	from.retain("s/a", from.create("s/a", asJSON, change("insert", 0, 0)))
	from.append("s/a", array(change("insert", 1, 0), change("insert", 2, 0)))
	copyOnce(t, from, to, true)
	from.refold("s/a")
	to.refold("s/a")
	to.retain("s/a", to.header("s/a", "Stream-Next-Offset"))
	copyOnce(t, from, to, false, "would lack rows")
}

func TestACopyOfAFoldGetsOnlyLaterSnapshots(t *testing.T) {
	from, to := newSites(t)
	from.compacted("s/a")
	from.do("PUT", "__ds/snapshot/s/a?offset="+from.header("s/a", "Stream-Retained-Offset"), "early")
	newRun(from, to, true, "a").finish(t, true, "the snapshot was not copied")
	from.do("PUT", "__ds/snapshot/s/a?offset="+from.append("s/a", change("update", 2, 2)), "late")
	from.append("s/a", change("update", 3, 3))
	newRun(from, to, true, "a").finish(t, true)
	expectRows(t, "rows", from, to)
	expect(t, "bootstrap", to.bootstrap("s/a"), from.bootstrap("s/a"))

	from.append("s/a", change("update", 4, 4))
	from.compact("s/a", "last")
	copyOnce(t, from, to, true)
	expect(t, "bootstrap", to.bootstrap("s/a"), "last")
}

func TestAFoldOfMessagesThatARestoreHasLostIsNotContinued(t *testing.T) {
	from, to := newSites(t)
	from.compacted("s/a")
	backup := from.backup()
	from.append("s/a", change("update", 2, 2))
	from.refold("s/a")
	copyOnce(t, from, to, true)
	from.restore(backup)
	from.append("s/a", change("update", 2, 3))
	copyOnce(t, from, to, false, "restored", "use --delete")
	newRun(from, to, true, "a").finish(t, true)
	expectRows(t, "rows", from, to)

	from.restore(from.backup())
	from.append("s/a", change("update", 2, 4))
	copyOnce(t, from, to, true)
	expectRows(t, "rows", from, to)
}
