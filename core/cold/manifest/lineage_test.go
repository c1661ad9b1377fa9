package manifest_test

import (
	"errors"
	"fmt"
	"slices"
	"testing"

	"ursula/core/cold/manifest"
)

// lead returns l after a leadership that wrote some commands besides its own span.
func lead(l manifest.Lineage, id string, commands uint64) manifest.Lineage {
	head := l.Head()
	first := head.Last + 3 // an election and its barrier take log indexes, too
	return l.At(head.Last).Extend(manifest.Span{Term: head.Term + 1, ID: id, First: first}).At(first + commands)
}

func rootOf(l manifest.Lineage) *manifest.Root {
	return &manifest.Root{Term: l.Head().Term, Applied: l.Head().Last, Lineage: l}
}

func TestCompareLineages(t *testing.T) {
	common := lead(manifest.Lineage{}.At(40), "a", 10)
	newer := lead(common, "b", 50)
	restarted := common
	for i := range 20 {
		restarted = lead(restarted, fmt.Sprint("refused", i), 0)
	}
	for name, c := range map[string]struct {
		a, b manifest.Lineage
		want manifest.Relation
	}{
		"equal":                           {newer, newer, manifest.Same},
		"an earlier leadership":           {common, newer, manifest.Ancestor},
		"earlier in the same leadership":  {newer.At(70), newer, manifest.Ancestor},
		"before any recorded leadership":  {manifest.Lineage{}.At(30), newer, manifest.Ancestor},
		"same term and index":             {lead(common, "c", 50), newer, manifest.Diverged},
		"greater term and index":          {lead(restarted, "c", 500), newer, manifest.Diverged},
		"a copy of a running node":        {lead(common.At(45), "c", 100), common, manifest.Diverged},
		"refused starts":                  {restarted, newer, manifest.Ancestor},
		"refused starts and nothing else": {restarted, common, manifest.Same},
	} {
		reverse := map[manifest.Relation]manifest.Relation{
			manifest.Ancestor: manifest.Descendant, manifest.Diverged: manifest.Diverged, manifest.Same: manifest.Same,
		}[c.want]
		got := []manifest.Relation{
			manifest.Compare(c.a, c.b), manifest.CompareRoot(rootOf(c.a), c.b),
			manifest.Compare(c.b, c.a), manifest.CompareRoot(rootOf(c.b), c.a),
		}
		if want := []manifest.Relation{c.want, c.want, reverse, reverse}; !slices.Equal(got, want) {
			t.Errorf("%s: got %v, want %v", name, got, want)
		}
	}
}

// A claim makes other histories stay away, although the checkpoint is still a common one.
func TestAClaimCountsForNodesButNotAsData(t *testing.T) {
	common := lead(nil, "a", 10)
	root := rootOf(lead(common, "b", 0))
	root.Applied = common.Head().Last
	other := lead(common, "c", 5)
	if err := other.CheckRoot(root); !errors.Is(err, manifest.ErrBehind) {
		t.Errorf("CheckRoot: %v", err)
	}
	if got := manifest.CompareRoot(root, other); got != manifest.Ancestor {
		t.Errorf("CompareRoot: %v", got)
	}
}

func TestRootsWithoutLineage(t *testing.T) {
	unrecorded := manifest.Lineage{}.At(100)
	upgraded := unrecorded.Extend(manifest.Span{Term: 4, ID: "a", First: 103}).At(200)
	for name, c := range map[string]struct {
		term, applied uint64
		state         manifest.Lineage
		want          manifest.Relation
	}{
		"adopted":                       {3, 90, upgraded, manifest.Ancestor},
		"not upgraded":                  {3, 100, unrecorded, manifest.Same},
		"ahead of an old disk":          {3, 150, unrecorded, manifest.Descendant},
		"overtaken by an old disk":      {3, 150, upgraded, manifest.Diverged},
		"another leader in a term":      {4, 150, upgraded, manifest.Diverged},
		"by a member of an old release": {5, 150, upgraded, manifest.Ancestor},
		"claimed by a restore":          {0, 0, upgraded, manifest.Ancestor},
	} {
		root := &manifest.Root{Term: c.term, Applied: c.applied}
		if got := manifest.CompareRoot(root, c.state); got != c.want {
			t.Errorf("%s: got %v, want %v", name, got, c.want)
		}
		if err := c.state.CheckRoot(root); (err == nil) != (c.want == manifest.Same || c.want == manifest.Ancestor) {
			t.Errorf("%s: CheckRoot: %v", name, err)
		}
	}
}

// The root in a store that is unreachable, or no longer in use, is recognized after any number of
// elections.
func TestPinnedSpansOutliveTheLimit(t *testing.T) {
	l := lead(nil, "former store", 5).Pin(1, "")
	former, replaced := rootOf(l), ""
	for i := range 300 {
		l = lead(l, fmt.Sprint("present store ", i), 5)
		l, replaced = l.Pin(l.Head().Term, replaced), l.Head().ID
	}
	l = lead(l, "stopped before its pin", 5)
	present := rootOf(l)
	for i := range 300 {
		l = lead(l, fmt.Sprint("outage ", i), 5)
	}
	if err := errors.Join(l.CheckRoot(former), l.CheckRoot(present)); err != nil {
		t.Error(err)
	}
	if want := 1 + 2*4 + 64; len(l) != want {
		t.Errorf("%d spans, want %d", len(l), want)
	}
}
