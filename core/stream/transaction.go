package stream

import (
	"encoding/binary"
	"fmt"
	"slices"

	"ursula/core/base/feature"
	"ursula/core/stream/ring"
)

// A transaction atomically appends to several streams with the same affinity key (see
// Name.Affinity), which are always in one group. Each of its Appends is a Command that appends,
// closes, or does both. Their payloads are concatenated in the transaction's Data.

// transact applies OpTransaction. It first tries the appends on copies of the streams, so that none
// of them takes effect if one is refused.
func (m *Machine) transact(c *Command, events []Event) (Result, []Event) {
	for i := range c.Appends {
		if s, ok := m.streams.Get(c.Appends[i].Name); ok {
			_, events = m.recordExpiry(s, c.Now, events)
		}
	}
	trial := m.trial(c)
	parts := make([]Result, len(c.Appends))
	var unneeded []*Digest // never resolved, so that large data is hashed only once
	for i := range c.Appends {
		r, _ := trial.append(c.appendAt(i, &unneeded), nil)
		if r.Err != nil {
			r.Err = fmt.Errorf("operation %d: %w", i, r.Err)
			return r, events
		}
		parts[i] = r
	}
	if err := checkRepeats(parts); err != nil && m.featureVersion >= feature.Index {
		return Result{Err: err}, events
	}
	for i := range c.Appends {
		parts[i], events = m.append(c.appendAt(i, c.Deferred), events)
	}
	return Result{Parts: parts}, events
}

// checkRepeats returns an error if a transaction mixes duplicate appends with new ones. parts holds
// the result of each append. In a retry of an earlier transaction, all appends would be duplicates.
// So a mixed transaction is not a retry, and applying only its new appends would break atomicity.
//
// The error wraps ErrSequence.
func checkRepeats(parts []Result) error {
	repeat := slices.IndexFunc(parts, func(r Result) bool { return r.Duplicate })
	fresh := slices.IndexFunc(parts, func(r Result) bool { return !r.Duplicate })
	if repeat < 0 || fresh < 0 {
		return nil
	}
	return &refusal{ErrSequence, fmt.Sprintf("operation %d repeats a producer sequence number, but operation %d is new: "+
		"the operations of a transaction must be all new or all repeated", repeat, fresh)}
}

// appendAt returns append i of a transaction, with the transaction's time and limits. For deferred,
// see Command.Deferred.
func (c *Command) appendAt(i int, deferred *[]*Digest) *Command {
	one := c.Appends[i]
	one.Now, one.Limits, one.Deferred = c.Now, c.Limits, deferred
	return &one
}

// trial returns a temporary machine on which the transaction c can be tried without affecting m.
// That machine has a copy of the state of each stream in c. The copies omit the streams' data.
func (m *Machine) trial(c *Command) *Machine {
	t := NewMachine(m.Group())
	t.featureVersion = m.featureVersion
	for i := range c.Appends {
		name := c.Appends[i].Name
		if s, ok := m.streams.Get(name); ok {
			t.streams.insert(s.trial(t.generation))
		}
	}
	return t
}

func (s *state) trial(generation uint32) *state {
	if s.writers != nil {
		s.producers.order()
	}
	c := s.clone(generation)
	c.hot = ring.New(s.tail)
	return c
}

// oneAffinity reports whether a transaction has at least one append, and all its streams have the
// transaction's affinity key.
func (c *Command) oneAffinity() bool {
	for i := range c.Appends {
		if c.Appends[i].Name.Affinity() != c.Name.Affinity() {
			return false
		}
	}
	return len(c.Appends) > 0
}

// appendAppends encodes a transaction's appends, each followed by the size of its payload.
func appendAppends(dst []byte, appends []Command) []byte {
	dst = binary.AppendUvarint(dst, uint64(len(appends)))
	for _, c := range appends {
		size := len(c.Data)
		c.Data = nil
		dst = binary.AppendUvarint(appendBytes(dst, AppendCommand(nil, &c)), uint64(size))
	}
	return dst
}

// decodeAppends decodes the appends of a transaction. c.Data must be decoded already. Transactions
// cannot be nested.
func (c *Command) decodeAppends(d *Decoder) {
	if c.Op != OpTransaction {
		d.Fail()
		return
	}
	c.Appends = make([]Command, d.Count(3))
	rest := c.Data
	for i := range c.Appends {
		encoded, size := d.Bytes(), d.Uvarint()
		part, err := DecodeCommand(encoded)
		if err != nil || part.Op != OpAppend || len(part.Data) > 0 || size > uint64(len(rest)) {
			d.Fail()
			return
		}
		part.Data, rest = rest[:size:size], rest[size:]
		c.Appends[i] = part
	}
}

func appendParts(dst []byte, parts []Result) []byte {
	dst = binary.AppendUvarint(dst, uint64(len(parts)))
	for i := range parts {
		dst = appendBytes(dst, AppendResult(nil, &parts[i]))
	}
	return dst
}

// parts decodes Result.Parts, which holds one Result for each append of a transaction. Decoding
// fails if one of these results has Parts of its own.
func (d *Decoder) parts() []Result {
	parts := make([]Result, d.Count(3))
	for i := range parts {
		part, err := DecodeResult(d.Bytes())
		if err != nil || part.Parts != nil {
			d.Fail()
			return nil
		}
		parts[i] = part
	}
	return parts
}
