package stream

import (
	"bytes"
	"flag"
	"fmt"
	"maps"
	"strings"
	"testing"

	"ursula/integration/lib/scenario"
)

var rewrite = flag.Bool("rewrite", false, "rewrite the expected text of scenarios; read the diff before you keep it")

// TestScenarios plays testdata/scenarios/*.txt. A file is a list of blocks: one
// or more lines "verb arguments", a line "----", and what they answer, up to an
// empty line. Lines that begin with # are comments. The verbs are in the files
// scenario_*_test.go.
func TestScenarios(t *testing.T) {
	scenario.PlayAll(t, *rewrite, func(t *testing.T) func(string) string {
		w := newWorld()
		return func(input string) string { return w.run(t, input) }
	})
}

// world is what a scenario acts on: a clock, named machines that stand for
// groups, and a cold store per machine.
type world struct {
	now      int64
	name     string
	machines map[string]*Machine
	objects  map[string][]byte
	out      strings.Builder
}

func newWorld() *world {
	w := &world{machines: map[string]*Machine{}, objects: map[string][]byte{}}
	w.use("main")
	return w
}

func (w *world) use(name string) {
	w.name = name
	if w.machines[name] == nil {
		w.machines[name] = NewMachine(0)
	}
}

func (w *world) m() *Machine { return w.machines[w.name] }

// object is the place of an object that the machine refers to.
func (w *world) object(id uint64) string {
	owner, number := ObjectOwner(w.m().Group(), id)
	return fmt.Sprintf("%d/%d", owner, number)
}

func (w *world) say(format string, args ...any) { fmt.Fprintf(&w.out, format+"\n", args...) }

func (w *world) run(t *testing.T, input string) string {
	w.out.Reset()
	for line := range strings.SplitSeq(input, "\n") {
		if line == "" || line[0] == '#' {
			continue
		}
		a := parseArgs(t, line)
		verb := verbs[a.verb]
		if verb == nil {
			t.Fatalf("unknown verb in %q", line)
		}
		verb(w, a)
		a.finish()
	}
	return w.out.String()
}

// verbs collects what the handler files offer.
var verbs = merge(clientVerbs, forkVerbs, coldVerbs, splitVerbs, viewVerbs)

func merge(tables ...map[string]func(*world, *args)) map[string]func(*world, *args) {
	all := map[string]func(*world, *args){}
	for _, table := range tables {
		maps.Copy(all, table)
	}
	return all
}

// apply sends a command the way that a log does, encoded, and spoils the log
// entry afterwards: a machine that kept a part of it would show.
func (w *world) apply(c Command) (r Result, events []Event) {
	c.Now = w.now
	entry := AppendToBatch(BeginBatch(nil), &c)
	err := EachInBatch(entry, func(c *Command) { r, events = w.m().Apply(c, nil) })
	if err != nil {
		return Result{Err: err}, nil
	}
	copy(entry, bytes.Repeat([]byte{'#'}, len(entry)))
	return r, events
}

// applyAndReport applies a command and says what came of it.
func (w *world) applyAndReport(c Command) {
	r, events := w.apply(c)
	w.say("%s", describe(r))
	for _, e := range events {
		w.say("  event %s", describeEvent(e))
	}
}
