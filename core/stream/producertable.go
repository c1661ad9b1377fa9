package stream

import (
	"slices"
	"strings"

	"github.com/tidwall/btree"
)

// producerTable holds producers by id. Most streams have one or two, for which
// a slice takes the least memory.
type producerTable struct {
	few []producer // sorted; at most fewProducers
	// many is used instead of the slice, permanently, once there are more than fewProducers.
	many *producerTree
}

// fewProducers is the largest number of producers for which a linear search is as fast as a tree.
const fewProducers = 16

func (t *producerTable) len() int {
	if t.many != nil {
		return tree(&t.many.byID).Len()
	}
	return len(t.few)
}

// find returns the producer with the given id, or nil. The caller must not modify it.
func (t *producerTable) find(id string) *producer {
	if t.many != nil {
		p, _ := tree(&t.many.byID).Get(id)
		return p
	}
	for i := range t.few {
		if t.few[i].id == id {
			return &t.few[i]
		}
	}
	return nil
}

// each calls fn with all producers in the order of their ids.
func (t *producerTable) each(fn func(*producer)) {
	if t.many != nil {
		tree(&t.many.byID).Scan(func(_ string, p *producer) bool { fn(p); return true })
		return
	}
	for i := range t.few {
		fn(&t.few[i])
	}
}

// accept records an append as the latest one of its producer. It returns the recorded id, epoch and
// sequence number.
//   - known is the producer's current state as find returns it, or nil for a new producer.
//   - last holds the id, epoch and sequence number of the append.
//   - next is the stream's tail after the append.
//   - The argument a holds the record ranges of the producer's latest appends.
func (t *producerTable) accept(known *producer, last Producer, next uint64, now int64, a *recordRanges) Producer {
	if known != nil && t.many == nil {
		known.accept(last, next, now, a)
		return known.tuple()
	}
	p := producer{id: last.ID, used: now}
	if known != nil {
		p = *known
	} else {
		p.id = strings.Clone(p.id)
	}
	p.accept(last, next, now, a)
	t.put(p)
	return p.tuple()
}

func (t *producerTable) put(p producer) {
	if t.many == nil && len(t.few) == fewProducers {
		t.many, t.few = newProducerTree(t.few), nil
	}
	if t.many != nil {
		t.many.put(&p)
		return
	}
	at := 0
	for at < len(t.few) && t.few[at].id < p.id {
		at++
	}
	t.few = slices.Insert(t.few, at, p)
}

// oldest returns the producer that was idle longest, or nil.
func (t *producerTable) oldest() (oldest *producer) {
	if t.many != nil {
		oldest, _ = ordered(t.many).Min()
		return oldest
	}
	for i := range t.few {
		if oldest == nil || t.few[i].idleLonger(oldest) {
			oldest = &t.few[i]
		}
	}
	return oldest
}

// lastUse returns the time of the most recent append by any producer in the table, in Unix
// milliseconds.
func (t *producerTable) lastUse() (used int64) {
	if t.many != nil {
		if newest, ok := ordered(t.many).Max(); ok {
			used = newest.used
		}
	}
	for i := range t.few {
		used = max(used, t.few[i].used)
	}
	return used
}

// setLastUse replaces the time that lastUse returns. The table must have more than fewProducers.
func (t *producerTable) setLastUse(used int64) {
	newest, _ := ordered(t.many).Max()
	p := *newest
	p.used = used
	t.many.put(&p)
}

// forget removes a producer of the table.
func (t *producerTable) forget(p *producer) {
	if t.many != nil {
		t.many.forget(p)
		return
	}
	id := p.id
	t.few = slices.DeleteFunc(t.few, func(p producer) bool { return p.id == id })
}

// clone returns an independent copy.
func (t *producerTable) clone() producerTable {
	c := producerTable{few: slices.Clone(t.few)}
	if t.many != nil {
		c.many = t.many.clone()
	}
	return c
}

// producerTree holds the producers of a producerTable that has many of them. Its operations stay
// fast however many there are: finding or updating a producer, removing the oldest one, and cloning
// the tree.
//
// An update replaces a producer's entry and never modifies it, so clones can share the entries.
type producerTree struct {
	byID  sortedMap[string, *producer]
	byUse *producersByUse // byID's entries, the longest idle first; nil until it is needed
	bytes int             // estimated memory of all the producers
}

// producersByUse is a btree.BTreeG without its methods, to save compile time (see sortedMap).
type producersByUse btree.BTreeG[*producer]

func byUse(c *producerTree) *btree.BTreeG[*producer] { return (*btree.BTreeG[*producer])(c.byUse) }

func newProducerTree(few []producer) *producerTree {
	c := new(producerTree)
	for _, p := range few {
		c.put(&p)
	}
	return c
}

func (c *producerTree) clone() *producerTree {
	clone := &producerTree{byID: copyTree(&c.byID), bytes: c.bytes}
	if c.byUse != nil {
		clone.byUse = (*producersByUse)(byUse(c).Copy())
	}
	return clone
}

func (c *producerTree) put(p *producer) {
	old, _ := tree(&c.byID).Set(p.id, p)
	c.bytes += p.footprint() - old.footprint()
	if c.byUse == nil {
		return
	}
	if old != nil {
		byUse(c).Delete(old)
	}
	byUse(c).Set(p)
}

// ordered returns the tree of the producers sorted by last use. The first call builds that tree,
// and so modifies c. Call ordered only while a command is being applied. The machine's read-only
// methods must not call it, because they run concurrently with each other.
func ordered(c *producerTree) *btree.BTreeG[*producer] {
	if c.byUse == nil {
		c.byUse = (*producersByUse)(btree.NewBTreeGOptions((*producer).idleLonger, btree.Options{NoLocks: true}))
		tree(&c.byID).Scan(func(_ string, p *producer) bool { byUse(c).Set(p); return true })
	}
	return byUse(c)
}

func (c *producerTree) forget(p *producer) {
	ordered(c).Delete(p)
	tree(&c.byID).Delete(p.id)
	c.bytes -= p.footprint()
}
