package stream

type verdict int

const (
	fresh     verdict = iota // a new append; it is valid unless check also returns an error
	duplicate                // the append was accepted before
	stale                    // the append's epoch is older than the producer's current one
)

// producer is the state of one idempotent producer in a stream.
type producer struct {
	id    string
	epoch uint64
	seq   uint64
	next  uint64 // the stream's tail after this producer's last accepted append
	// used is the time of the last accepted or duplicate append, in Unix milliseconds; never
	// decreases.
	used int64

	ranges *recordRanges // nil if the stream does not count records
}

// check validates an append's epoch and sequence number against the last accepted ones (PROTOCOL.md
// 5.2.1). A nil receiver is a producer that the stream does not know.
func (p *producer) check(t Producer) (verdict, error) {
	switch {
	case p == nil:
		if t.Seq != 0 {
			return fresh, &ProducerError{Epoch: t.Epoch, Received: t.Seq, Err: ErrSequenceGap}
		}
	case t.Epoch < p.epoch:
		return stale, &ProducerError{Epoch: p.epoch, Received: t.Seq, Err: ErrStaleEpoch}
	case t.Epoch > p.epoch:
		if t.Seq != 0 {
			return fresh, &ProducerError{Epoch: p.epoch, Received: t.Seq, Err: ErrEpochStart}
		}
	case t.Seq <= p.seq:
		return duplicate, nil
	case t.Seq > p.seq+1:
		return fresh, &ProducerError{
			Epoch: p.epoch, Expected: p.seq + 1, Received: t.Seq, Err: ErrSequenceGap,
		}
	}
	return fresh, nil
}

func (p *producer) accept(t Producer, next uint64, now int64, a *recordRanges) {
	p.epoch, p.seq, p.next, p.used, p.ranges = t.Epoch, t.Seq, next, max(p.used, now), a
}

// maxRecordRanges is the number of recent appends per producer for which a stream remembers the
// record numbers. If a client retries one of these appends, the response repeats the record numbers
// that the append originally got.
const maxRecordRanges = 5

// recordRanges holds the record ranges of a producer's latest appends, newest first. It is
// immutable.
type recordRanges [maxRecordRanges]Records

func (p *producer) rangesOrNil() *recordRanges {
	if p == nil {
		return nil
	}
	return p.ranges
}

// with returns a copy of the list a, with the given range added at the front. If the list is full,
// its oldest range is left out. The result is nil if the stream does not count records.
func (a *recordRanges) with(newest Records) *recordRanges {
	if !newest.Counted {
		return nil
	}
	next := &recordRanges{newest}
	if a != nil {
		copy(next[1:], a[:])
	}
	return next
}

// at returns the record range of one of the producer's recent appends. distance is 0 for the latest
// append, 1 for the one before it, and so on. If that range is no longer stored, at returns
// UnknownRecords(). If the stream does not count records (a is nil), it returns the zero value.
func (a *recordRanges) at(distance uint64) Records {
	switch {
	case a == nil:
		return Records{}
	case distance >= maxRecordRanges || !a[distance].Counted:
		return UnknownRecords()
	}
	return a[distance]
}

// tuple returns the producer's id, and its last accepted epoch and sequence number. Keep this
// result rather than a command's Producer. The id in a decoded command points into a Raft log
// entry, and would keep that whole entry in memory, whereas p.id is a separate copy.
func (p *producer) tuple() Producer { return Producer{ID: p.id, Epoch: p.epoch, Seq: p.seq} }

// idleLonger orders producers by the time of their last append, then by id, so that every replica
// evicts the same one.
func (p *producer) idleLonger(q *producer) bool {
	return p.used < q.used || p.used == q.used && p.id < q.id
}

// checkAppend is like check, but also handles an append that uses a range of sequence numbers. The
// range ends at c.Producer.Seq, and includes the c.SeqSpan numbers before that one.
//
// The append is new if all numbers in the range are new, and a duplicate if all were accepted
// before. If only some are new, the error wraps ErrSequenceGap and gives the number at which the
// producer must continue.
func (p *producer) checkAppend(c *Command) (verdict, error) {
	v, err := p.check(c.Producer)
	if c.SeqSpan == 0 || v != fresh {
		return v, err
	}
	first := c.Producer
	first.Seq -= c.SeqSpan
	if v, err = p.check(first); v == duplicate {
		return fresh, &ProducerError{Epoch: p.epoch, Expected: p.seq + 1, Received: first.Seq, Err: ErrSequenceGap}
	}
	return v, err
}

// rangesBefore returns the record ranges of the producer's earlier appends that must be kept when
// the append c is accepted. They are needed to answer retries of those appends.
//
// A retry finds its range by counting back from the latest sequence number, one range per number.
// That count would go wrong across an append that uses several sequence numbers. So if c is such an
// append (SeqSpan > 0), rangesBefore returns nil, and the earlier ranges are forgotten.
func (p *producer) rangesBefore(c *Command) *recordRanges {
	if c.SeqSpan > 0 {
		return nil
	}
	return p.rangesOrNil()
}
