package blockcache

import "container/list"

// order says which entries of a cache leave first: the oldest of those that were read
// through once, and only then those that were read again (a segmented LRU). Those that
// were read again have four fifths of the budget; beyond that the one that was read
// longest ago has to prove itself once more.
type order[T any] struct {
	once, again *list.List // of *place[T], most recent first
	budget      int64
	kept        int64 // size of what is in again
}

// place is an entry's place in the order.
type place[T any] struct {
	entry   T
	size    int64
	element *list.Element
	again   bool
}

func newOrder[T any](budget int64) order[T] {
	return order[T]{once: list.New(), again: list.New(), budget: budget}
}

func (o *order[T]) add(entry T, size int64) *place[T] {
	p := &place[T]{entry: entry, size: size}
	p.element = o.once.PushFront(p)
	return p
}

// use notes that an entry was read again.
func (o *order[T]) use(p *place[T]) {
	if p.again {
		o.again.MoveToFront(p.element)
		return
	}
	o.once.Remove(p.element)
	p.element, p.again = o.again.PushFront(p), true
	o.kept += p.size
	for o.kept > o.budget/5*4 {
		o.demote(o.again.Back().Value.(*place[T]))
	}
}

func (o *order[T]) demote(p *place[T]) {
	o.remove(p)
	p.element, p.again = o.once.PushFront(p), false
}

func (o *order[T]) remove(p *place[T]) {
	if !p.again {
		o.once.Remove(p.element)
		return
	}
	o.again.Remove(p.element)
	o.kept -= p.size
}

// next returns the entry that leaves next among those that may.
func (o *order[T]) next(may func(T) bool) (entry T, ok bool) {
	for _, l := range []*list.List{o.once, o.again} {
		for e := l.Back(); e != nil; e = e.Prev() {
			if p := e.Value.(*place[T]); may(p.entry) {
				return p.entry, true
			}
		}
	}
	return entry, false
}
