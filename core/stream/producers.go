package stream

import "strings"

// TemporaryPrefix begins the id of a temporary producer: one that a client makes up to retry its appends safely, and
// abandons without notice. From temporaryLevel on they have a limit of their own, and are forgotten sooner.
const TemporaryPrefix = "__ds-tmp-"

const temporaryLevel = 3

const (
	// producerRetention is how many milliseconds a producer is kept after its last append, even
	// beyond the limit. A client without an answer repeats its append within this time, and the
	// append must not count twice. A temporary producer expires after it.
	producerRetention = 10 * 60 * 1000
	// temporaryRetention takes its place for a temporary producer at the limit.
	temporaryRetention = 2 * 60 * 1000

	// maxTemporary keeps the largest entry within a block of the index, which has at most 64 MiB.
	maxTemporary = 60_000
	// maxExpired bounds the producers that one append removes one by one.
	maxExpired = 64
)

// TemporaryProducers returns how many temporary producers one stream remembers.
func (l Limits) TemporaryProducers() int { return min(6*l.producers(), maxTemporary) }

func (l Limits) producers() int {
	if l.Producers <= 0 {
		return DefaultMaxProducers
	}
	return l.Producers
}

func isTemporary(id string) bool { return strings.HasPrefix(id, TemporaryPrefix) }

// producers are those that a stream remembers. The id alone decides which table has one, at every level.
type producers struct {
	ordinary  producerTable
	temporary *producerTable // nil if there are none
}

func (t *producers) len() int {
	if t.temporary == nil {
		return t.ordinary.len()
	}
	return t.ordinary.len() + t.temporary.len()
}

// tableOf returns the table for an id, which may be nil.
func (t *producers) tableOf(id string) *producerTable {
	if isTemporary(id) {
		return t.temporary
	}
	return &t.ordinary
}

// find returns the producer with an id, not to be modified, or nil.
func (t *producers) find(id string) *producer {
	if table := t.tableOf(id); table != nil {
		return table.find(id)
	}
	return nil
}

// each calls fn with all producers in the order of their ids.
func (t *producers) each(fn func(*producer)) {
	pending := t.temporary // their ids are adjacent
	t.ordinary.each(func(p *producer) {
		if pending != nil && p.id > TemporaryPrefix {
			pending.each(fn)
			pending = nil
		}
		fn(p)
	})
	if pending != nil {
		pending.each(fn)
	}
}

// accept is that of the producer's table.
func (t *producers) accept(known *producer, last Producer, next uint64, now int64, a *answers) Producer {
	if t.tableOf(last.ID) == nil {
		t.temporary = new(producerTable)
	}
	return t.tableOf(last.ID).accept(known, last, next, now, a)
}

// setAnswers completes a producer that is being decoded.
func (t *producers) setAnswers(p *producer, a *answers) {
	before := p.footprint()
	p.answers = a
	if tree := t.tableOf(p.id).many; tree != nil {
		tree.bytes += p.footprint() - before
	}
}

// makeRoom returns nil if there is room for a new producer. At the limit it removes the producer that was idle longest,
// unless that one wrote within the retention.
func (t *producers) makeRoom(id string, limits Limits, now int64, level uint64) error {
	switch {
	case level < temporaryLevel:
		if t.len() < limits.producers() || t.evict(t.oldest(), producerRetention, now) {
			return nil
		}
	case !isTemporary(id):
		if t.ordinary.len() < limits.producers() || t.evict(t.ordinary.oldest(), producerRetention, now) {
			return nil
		}
	case t.temporary == nil || t.temporary.len() < limits.TemporaryProducers() || t.evict(t.temporary.oldest(), temporaryRetention, now):
		return nil
	default:
		return ErrTooManyTemporaryProducers
	}
	return ErrTooManyProducers
}

// oldest returns the producer of either kind that was idle longest.
func (t *producers) oldest() *producer {
	oldest := t.ordinary.oldest()
	if t.temporary != nil {
		if other := t.temporary.oldest(); oldest == nil || other.idleLonger(oldest) {
			return other
		}
	}
	return oldest
}

// evict removes a producer unless it wrote within the retention. A time far ahead of now comes from a clock that has been
// corrected since.
func (t *producers) evict(p *producer, retention, now int64) bool {
	if idle := now - p.used; -producerRetention < idle && idle < retention {
		return false
	}
	t.tableOf(p.id).forget(p)
	if t.temporary != nil && t.temporary.len() == 0 {
		t.temporary = nil
	}
	return true
}

// expire removes temporary producers that have been idle for producerRetention: the whole table if all have, and
// otherwise up to maxExpired.
func (t *producers) expire(now int64) {
	if t.temporary == nil {
		return
	}
	if now-t.temporary.lastUse() >= producerRetention {
		t.temporary = nil
		return
	}
	for range maxExpired {
		oldest := t.temporary.oldest()
		if now-oldest.used < producerRetention {
			return
		}
		t.temporary.forget(oldest)
	}
}

// order builds what finds the oldest producers, so that short-lived clones share it instead of each building its own.
func (t *producers) order() {
	for _, table := range [...]*producerTable{&t.ordinary, t.temporary} {
		if table != nil && table.many != nil {
			table.many.ordered()
		}
	}
}

// clone returns an independent copy.
func (t *producers) clone() producers {
	c := producers{ordinary: t.ordinary.clone()}
	if t.temporary != nil {
		c.temporary = new(t.temporary.clone())
	}
	return c
}
