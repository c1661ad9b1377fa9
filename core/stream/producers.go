package stream

import (
	"strings"

	"ursula/core/base/feature"
)

// TemporaryPrefix begins the id of a temporary producer. A client generates such an id only so that
// it can retry its appends safely. It stops using the id without telling the server, so unused ids
// pile up. From feature.Identity, temporary producers therefore have a separate limit, and are
// removed sooner than other producers.
const TemporaryPrefix = "__ds-tmp-"

// CopyPrefix begins the producer ids of `ursula stream copy`. Stored streams have such ids, so it
// must not change.
const CopyPrefix = "ursula-stream-copy"

const (
	// producerRetention is a time in milliseconds, counted from a producer's last append. It has
	// two uses:
	//   - An ordinary producer cannot be evicted during this time. Clients retry unanswered appends
	//     within it, and the stream needs the producer's state to recognise a retry as a duplicate.
	//   - A temporary producer (see TemporaryPrefix) expires after this time, even if the stream is
	//     below its limit of producers. At the limit, it can be evicted sooner (see
	//     temporaryRetention).
	producerRetention = 10 * 60 * 1000
	// temporaryRetention is how long, in milliseconds, a temporary producer is safe from eviction
	// after its last append. Eviction happens only when the stream has reached its limit of
	// temporary producers, and a new one appends.
	temporaryRetention = 2 * 60 * 1000

	// maxTemporary is the upper limit on the number of temporary producers of a stream. The
	// stream's entry contains all its producers, and must fit into one block of an index table. A
	// block holds at most 64 MiB.
	maxTemporary = 60_000
	// maxExpired bounds the cleanup work of an append: it removes at most this many expired
	// temporary producers. The limit does not apply if all of a stream's temporary producers have
	// expired: their table is then dropped at once.
	maxExpired = 64
)

// TemporaryProducers returns the maximum number of temporary producers that one stream may have.
// That is six times the limit for ordinary producers, but at most maxTemporary.
func (l Limits) TemporaryProducers() int { return min(6*l.producers(), maxTemporary) }

func (l Limits) producers() int {
	if l.Producers <= 0 {
		return DefaultMaxProducers
	}
	return l.Producers
}

func isTemporary(id string) bool { return strings.HasPrefix(id, TemporaryPrefix) }

// producers holds the producers of a stream in two tables. A producer whose id starts with
// TemporaryPrefix is in the temporary table, and any other is in the ordinary table.
//
// Both tables are used at every feature version. But below feature.Identity, the producers in both
// follow the same rules, and share one limit.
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

// tableOf returns the table for a producer id. The result is nil for a temporary id if there are no
// temporary producers.
func (t *producers) tableOf(id string) *producerTable {
	if isTemporary(id) {
		return t.temporary
	}
	return &t.ordinary
}

// find returns the producer with the given id, or nil. The caller must not modify it.
func (t *producers) find(id string) *producer {
	if table := t.tableOf(id); table != nil {
		return table.find(id)
	}
	return nil
}

// each calls fn with all producers in the order of their ids.
func (t *producers) each(fn func(*producer)) {
	pending := t.temporary // temporary ids share a prefix, so they sort as one block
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

// accept calls producerTable.accept on the producer's table. It creates the table of temporary
// producers on first use.
func (t *producers) accept(known *producer, last Producer, next uint64, now int64, a *recordRanges) Producer {
	if t.tableOf(last.ID) == nil {
		t.temporary = new(producerTable)
	}
	return t.tableOf(last.ID).accept(known, last, next, now, a)
}

// setRanges sets the record ranges of the producer p, and updates the table's memory estimate. It
// changes p in place, so call it only while the stream is being decoded.
func (t *producers) setRanges(p *producer, a *recordRanges) {
	before := p.footprint()
	p.ranges = a
	if many := t.tableOf(p.id).many; many != nil {
		many.bytes += p.footprint() - before
	}
}

// makeRoom returns nil if the stream may add a new producer with the given id.
//
// If the stream has reached its limit of producers, makeRoom evicts the one that has been idle
// longest. It returns an error if that producer has not been idle long enough (see
// producerRetention and temporaryRetention). From feature version 3, this applies separately to
// ordinary and to temporary producers.
func (t *producers) makeRoom(id string, limits Limits, now int64, featureVersion uint64) error {
	switch {
	case featureVersion < feature.Identity:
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

// evict removes the producer p if p has been idle for at least retention milliseconds, and reports
// whether it did.
//
// It also removes p if the time of p's last append is ten minutes or more in the future. That limit
// is the constant producerRetention, whatever the retention argument is. Such a time means that the
// clock was set back. Without this rule, p could not be evicted until the clock had caught up.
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

// expire removes the temporary producers that have been idle for at least ten minutes
// (producerRetention). If that is all of them, it drops the whole table. Otherwise one call removes
// at most maxExpired producers.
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

// order builds the trees that sort the producers by last use. Normally such a tree is built when it
// is first needed. Call order before making short-lived clones of t, so that the clones share the
// trees and do not each build their own.
func (t *producers) order() {
	for _, table := range [...]*producerTable{&t.ordinary, t.temporary} {
		if table != nil && table.many != nil {
			ordered(table.many)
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
