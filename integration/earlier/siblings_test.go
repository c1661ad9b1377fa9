package earlier

import (
	"fmt"
	"net/http"

	"ursula/integration/lib/wire"
)

// A source keeps two references in its entry. From release 0.9 on, each further one is a reference
// row.
const (
	siblingCount  = 5
	siblingSource = "parent"
)

// siblingNames returns the forks of siblingSource, in the order of their creation.
func siblingNames() []string {
	names := make([]string, siblingCount)
	for i := range names {
		names[i] = fmt.Sprint("sibling/", i)
	}
	return names
}

// siblings writes so many forks that their source has reference rows, and deletes the source.
func (w writer) siblings() {
	w.t.Helper()
	at := w.create(siblingSource, "what all have").Next()
	for _, name := range siblingNames() {
		w.create(name, ", and "+name, wire.ForkOf(w.folder+siblingSource, at, 0)...)
	}
	w.must(w.client.Delete(w.t.Context(), w.folder+siblingSource))
}

// requireReferences deletes the siblings, of which the last has only a reference row. The deleted
// source must keep its bytes and its name until then, and no longer.
func (w writer) requireReferences() {
	w.t.Helper()
	names := siblingNames()
	others, last := names[:siblingCount-1], w.folder+names[siblingCount-1]
	before := w.ask(last)
	for _, name := range others {
		w.must(w.client.Delete(w.t.Context(), w.folder+name))
	}
	require(w.t, w.client, []answer{before})
	if status := w.ask(w.folder + siblingSource).Status; status != http.StatusGone {
		w.t.Errorf("the deleted source of %s gets %d, want 410", last, status)
	}
	w.must(w.client.Delete(w.t.Context(), last))
	await(w.t, func() bool { return w.ask(w.folder+siblingSource).Status == http.StatusNotFound })
}
