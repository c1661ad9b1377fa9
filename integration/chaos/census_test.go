package chaos

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"ursula/integration/chaos/clients"
	"ursula/integration/cluster"
	"ursula/integration/lib/linear"
)

// census is what must have happened in all histories of a run together: in a single
// one it may be missing by chance.
type census struct {
	faulty time.Duration            // how long there were faults
	during map[string]int           // successes before the last fault ended
	lasted map[string]time.Duration // how long each sort of fault was there
	felt   map[string]int           // how often each sort of fault had an effect
	apart  int                      // appends that succeeded while the store failed
}

func newCensus() *census {
	return &census{during: map[string]int{}, lasted: map[string]time.Duration{}, felt: map[string]int{}}
}

func (c *census) suffer(h *linear.History, s suffered) {
	sort := s.sort()
	c.lasted[sort] += s.ended - s.began
	if sort != "" && sort != full && sort != failing && s.felt(h) {
		c.felt[sort]++
	}
	if sort == failing {
		c.apart += successes(within(h.Ops, s.began, s.ended))["append"]
	}
}

func within(ops []linear.Op, from, to time.Duration) []linear.Op {
	return slices.DeleteFunc(slices.Clone(ops), func(o linear.Op) bool { return o.Invoked < from || o.Returned > to })
}

// look counts what clients did while there were faults, and whether a server noticed
// that its disk was full, or that its store failed.
func (c *census) look(h *linear.History, nodes *cluster.Cluster, over time.Duration) {
	c.faulty += over
	for i := range h.Ops {
		if h.Ops[i].Returned > over {
			continue
		}
		for _, work := range clients.KindsOf(&h.Ops[i]) {
			c.during[work]++
		}
	}
	for _, node := range nodes.Nodes() {
		for sort, said := range map[string]string{full: "no space left", failing: "object store is unavailable"} {
			if strings.Contains(node.Output(), said) {
				c.felt[sort]++
			}
		}
	}
}

// sure is how long faults have to go on for a kind of work to have succeeded meanwhile.
func sure(work string) time.Duration {
	switch work {
	case expiry, bucketCreate, bucketDelete:
		return 40 * time.Second // in a history of 8 s there are from none to ten
	case "close", "delete", "fork", forkedDelete, transaction, publication:
		return 24 * time.Second // on a busy machine one history of twenty has none
	}
	return 8 * time.Second
}

// noticed is how long a sort of fault has to be there to be felt. A full disk may be that
// of a node that does not run, or has a segment left.
func noticed(sort string) time.Duration {
	if sort == full {
		return 20 * time.Second
	}
	return 4 * time.Second
}

func (c *census) require(t *testing.T) {
	t.Helper()
	t.Logf("while there were faults, for %v: %s", c.faulty.Round(time.Second), counted(c.during))
	t.Logf("faults lasted %v; felt %v; %d appends without the store", c.lasted, c.felt, c.apart)
	for _, what := range c.missing() {
		t.Error(what)
	}
}

func (c *census) missing() (missing []string) {
	for _, work := range append(works(), expiry, bucketCreate, bucketDelete, transaction, publication) {
		if c.faulty >= sure(work) && c.during[work] == 0 {
			missing = append(missing, fmt.Sprintf("no %s succeeded while there were faults", work))
		}
	}
	for sort, lasted := range c.lasted {
		if sort != "" && lasted >= noticed(sort) && c.felt[sort] == 0 {
			missing = append(missing, fmt.Sprintf("nobody noticed %s in %v", sort, lasted))
		}
	}
	if c.lasted[failing] >= noticed(failing) && c.apart == 0 {
		missing = append(missing, "no append succeeded while the store failed")
	}
	return missing
}
