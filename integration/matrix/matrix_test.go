// Package matrix checks that features combine. It sends every operation, in every URL form, with
// every kind of credential, to streams in every state, through a node and through an edge. A small
// model predicts each response and the stream after it.
package matrix

import (
	"context"
	"fmt"
	"net/http"
	"reflect"
	"slices"
	"strings"
	"testing"

	"ursula/integration/lib/harness"
	"ursula/integration/lib/testtier"
)

const _ = testtier.Processes

func TestMain(m *testing.M) { harness.Main(m) }

// mostReported limits the failures that are printed for each operation. One fault usually fails
// hundreds of cases.
const mostReported = 5

// cell is one case of the matrix.
type cell struct {
	op      *operation
	who     *credential
	edge    bool
	fixture *fixture
	want    outcome
	after   *stream // nil if the stream does not change
}

func (c *cell) String() string {
	return fmt.Sprintf("%s (%s, %s), credential %q, edge %v", c.fixture.path(), c.fixture.form, c.fixture.state.name, c.who.name, c.edge)
}

// plan is all cases and their streams. Cases that change nothing share a stream.
type plan struct {
	site     *site
	cells    map[*operation][]*cell
	fixtures []*fixture
	shared   map[sharedKey]*fixture
}

type sharedKey struct {
	form   form
	tenant string
	state  *state
}

func newPlan(s *site, operations []*operation) *plan {
	p := &plan{site: s, cells: make(map[*operation][]*cell), shared: make(map[sharedKey]*fixture)}
	credentials, states := s.keys.credentials(), states()
	for _, op := range operations {
		for _, form := range forms() {
			if op.affinityOnly && form != withAffinity {
				continue
			}
			for _, who := range credentials {
				for _, state := range states {
					p.add(&cell{op: op, who: who}, form, state)
					p.add(&cell{op: op, who: who, edge: true}, form, state)
				}
			}
		}
	}
	return p
}

func (p *plan) add(c *cell, form form, state *state) {
	var after stream
	key := sharedKey{form, c.who.tenant, state}
	if c.want, after = predict(c.op, c.who.rights, state.stream); reflect.DeepEqual(after, state.stream) {
		c.fixture = p.shared[key]
	} else {
		c.after = &after
	}
	if c.fixture == nil {
		c.fixture = &fixture{place: place{form, c.who.tenant, p.site.newName()}, site: p.site, state: state}
		p.fixtures = append(p.fixtures, c.fixture)
	}
	if c.after == nil {
		p.shared[key] = c.fixture
	}
	p.cells[c.op] = append(p.cells[c.op], c)
}

func TestMatrix(t *testing.T) {
	s, operations := startSite(t), slices.Concat(reads(), appends(), changes(), creations())
	p := newPlan(s, operations)
	s.prepare(t, p.fixtures)
	cases := 0
	for _, op := range operations {
		cases += len(p.cells[op])
		t.Run(op.name, func(t *testing.T) {
			report(t, inParallel(p.cells[op], func(c *cell) error {
				if err := c.run(t.Context(), s); err != nil {
					return fmt.Errorf("%v: %w", c, err)
				}
				return nil
			}))
		})
		for _, f := range p.shared {
			if err := f.compare(t.Context(), s.node, f.state.stream); err != nil {
				t.Fatalf("%q has changed %s (%s), which later cases need: %v", op.name, f.path(), f.state.name, err)
			}
		}
	}
	t.Logf("%d cases on %d streams; the edge answered %v reads without the node", cases, len(p.fixtures),
		s.cluster.Edges()[0].Metric("ursula_edge_direct_reads_total"))
}

// report prints failures from all over the list.
func report(t *testing.T, errs []error) {
	t.Helper()
	shown := min(len(errs), mostReported)
	for i := range shown {
		t.Errorf("(one of %d) %v", len(errs), errs[i*len(errs)/shown])
	}
}

func (c *cell) run(ctx context.Context, s *site) error {
	ctx, cancel := context.WithTimeout(ctx, waitAtMost)
	defer cancel()
	client := client{s.transport, s.node, c.who.pass(c.fixture.place)}
	if c.edge {
		client.server = s.edge
	}
	got, err := client.do(ctx, c.op.request(c.fixture))
	if err == nil {
		err = c.checkResponse(ctx, client, got, &c.want)
	}
	if err == nil && c.after != nil {
		err = c.fixture.compare(ctx, client.server, *c.after)
	}
	return err
}

// checkResponse compares a response with the model, and follows its link as a client would: with
// the same headers, and the URL as it is.
func (c *cell) checkResponse(ctx context.Context, client client, got *response, want *outcome) error {
	if got.status != want.Status || !slices.Equal(got.messages, want.Messages) {
		return fmt.Errorf("got %d %.30q %s, want %d %.30q", got.status, got.messages, got.problem, want.Status, want.Messages)
	}
	if retained := got.header.Get("Stream-Retained-Offset"); want.Retained && !samePosition(retained, c.fixture.offsets[c.fixture.state.stream.first]) {
		return fmt.Errorf("got Stream-Retained-Offset %q, and the records begin at %q", retained, c.fixture.offsets)
	}
	if err := keepsSecrets(got, client.pass, c.who.tenant == open); err != nil {
		return err
	}
	link := got.link()
	if (link != "") != (want.Linked != nil) || link != "" && !strings.HasPrefix(link, client.server+"/") {
		return fmt.Errorf("status %d with the link %q", got.status, link)
	}
	if link == "" {
		return nil
	}
	linked, err := client.send(ctx, link, request{method: "GET"})
	if err == nil {
		err = c.checkResponse(ctx, client, linked, want.Linked)
	}
	if err != nil {
		return fmt.Errorf("follow %.100s: %w", link, err)
	}
	return nil
}

// samePosition compares two offsets without their incarnations, which differ between a fork and its
// source.
func samePosition(a, b string) bool {
	a, _, _ = strings.Cut(a, "_")
	return strings.HasPrefix(b, a+"_")
}

// keepsSecrets returns an error if a shared cache could pass the response, or the token, on to
// another client.
func keepsSecrets(got *response, p pass, public bool) error {
	caching, whole := got.header.Get("Cache-Control"), fmt.Sprint(got.header, got.problem)
	switch {
	case p.bearer != "" && strings.Contains(whole, p.bearer):
		return fmt.Errorf("the response has the token of the Authorization header: %s", whole)
	case p.inURL != "" && strings.Contains(whole, p.inURL) && caching != "no-store":
		return fmt.Errorf("the response has the token, and Cache-Control %q", caching)
	case !public && p != pass{} && got.status == http.StatusOK && len(got.messages) > 0 && strings.Contains(caching, "public"):
		return fmt.Errorf("the response needed a credential, and has Cache-Control %q", caching)
	}
	return nil
}
