package stream

import (
	"sort"
	"strings"
)

// The methods in this file do not modify the machine. They may run concurrently with each other,
// but not with Apply. Their results stay valid while the machine applies later commands. If a
// stream's entry is not in memory, they read it from the stream index. A method without an error
// result skips entries that it cannot read, so check Machine.Err.

// Stat describes a stream as clients see it at now (Unix milliseconds), with its attributes. It
// fails with ErrGone, or with an error that is or wraps ErrNotFound, ErrMoved or ErrIndex.
func (m *Machine) Stat(name Name, now int64) (Info, error) {
	s, err := m.find(name)
	if err != nil {
		return Info{}, err
	}
	return s.stat(now)
}

func (s *state) stat(now int64) (Info, error) {
	if err := s.readable(now); err != nil {
		return Info{}, err
	}
	info := s.info()
	info.Attributes = s.attributes()
	return info, nil
}

// Touched returns the time of a stream's last write or TTL renewal, in Unix milliseconds. It
// returns 0 if there is no such stream. Stat leaves Info.Touched empty, so a caller that needs the
// field fills it in with this method.
func (m *Machine) Touched(name Name) int64 {
	if s, ok := m.streams.Get(name); ok {
		return s.touched
	}
	return 0
}

// Newest returns the highest incarnation that the group has allocated.
func (m *Machine) Newest() uint64 { return m.lastStream }

// NeedsExpire reports whether the stream needs an OpExpire at time now. Usually this means that the
// stream has expired, but no command has recorded that yet. It can also mean that an expiry was
// recorded, and that the clock has since been set back (see state.expiryOutdated).
//
// If it returns true, propose OpExpire before telling a client that the stream is gone. Until the
// expiry is recorded, each command uses its own timestamp to decide whether the stream has expired.
// A command with a slightly earlier timestamp could then still use the stream, after the client was
// told that it is gone.
func (m *Machine) NeedsExpire(name Name, now int64) bool {
	s, ok := m.streams.Get(name)
	return ok && s.expiryOutdated(now)
}

// NeedsTouch reports whether a read at time now should propose an OpTouch to renew the stream's
// sliding TTL. To limit writes to the log, that is so only if the last renewal is at least an
// eighth of the TTL old (see slackDivisor).
func (m *Machine) NeedsTouch(name Name, now int64) bool {
	s, ok := m.streams.Get(name)
	if !ok || s.expiry.TTL < 0 || s.expiry.ExpiresAt != 0 {
		return false
	}
	return now-s.touched >= s.expiry.Slack()
}

// ReadPlan plans a client's read of up to limit bytes from the given position. It can fail with:
//   - ErrNotFound, ErrGone, or an error that wraps ErrMoved or ErrIndex;
//   - ErrBeyondTail or ErrTrimmed, if the position is out of range. The plan's Info is set in these
//     two cases.
func (m *Machine) ReadPlan(name Name, now int64, from uint64, limit int) (Plan, error) {
	s, err := m.find(name)
	if err != nil {
		return Plan{}, err
	}
	if err := s.readable(now); err != nil {
		return Plan{}, err
	}
	return s.clientPlan(m.Group(), from, limit)
}

// InheritedPlan plans a read of the range [from, to) of the stream with the given name and
// incarnation. It serves forks that read their inherited bytes, and responses in progress that have
// pinned the stream (see Pin). So it also works if clients can no longer see the stream. It returns
// ErrNotFound, ErrTrimmed, ErrBeyondTail, or an error that wraps ErrMoved or ErrIndex.
func (m *Machine) InheritedPlan(name Name, id, from, to uint64) (Plan, error) {
	s, err := m.findForRange(name, id, from, to)
	if err != nil {
		return Plan{}, err
	}
	return s.plan(m.Group(), from, min(to, s.tail), int(to-from))
}

// ColdPlan is like InheritedPlan, but its plan never refers to memory. For flushed bytes, the plan
// points to their cold object, even if they are also still in memory. The plan stops before the
// first unflushed byte.
func (m *Machine) ColdPlan(name Name, id, from, to uint64) (Plan, error) {
	s, err := m.findForRange(name, id, from, to)
	if err != nil {
		return Plan{}, err
	}
	p, err := s.plan(m.Group(), from, from, 0)
	if err != nil {
		return p, err
	}
	s.planInherited(&p, to)
	s.planCold(&p, m.Group(), min(to, s.tail))
	return p, nil
}

// clientPlan plans a client's read of up to limit bytes. It returns ErrTrimmed for trimmed bytes,
// even if the stream still stores them for its forks.
func (s *state) clientPlan(group uint32, from uint64, limit int) (Plan, error) {
	if from < s.readExtra().first.Position {
		return Plan{Info: s.info()}, ErrTrimmed
	}
	return s.plan(group, from, s.tail, limit)
}

// plan plans a read of up to limit bytes of [from, to). group is the one whose state or checkpoint
// has s.
func (s *state) plan(group uint32, from, to uint64, limit int) (Plan, error) {
	p := Plan{Info: s.info(), From: from, To: from}
	if from > s.tail {
		return p, ErrBeyondTail
	}
	if from < s.readExtra().start.Position {
		return p, ErrTrimmed
	}
	to = min(to, from+uint64(limit))
	s.planInherited(&p, to)
	s.planCold(&p, group, min(to, s.hot.Start()))
	if p.To < to {
		p.add(Span{From: p.To, To: to, Hot: s.hot.Slice(nil, p.To, to), Blocks: s.hot.Blocks(p.To, to)})
	}
	return p, nil
}

// planInherited extends the plan by a span for the inherited bytes in [p.To, end), if there are
// any.
func (s *state) planInherited(p *Plan, end uint64) {
	end = min(end, s.base())
	if p.To < end {
		p.add(Span{From: p.To, To: end, Inherited: s.fork})
	}
}

// planCold extends the plan by a span for each flushed range in [p.To, end).
func (s *state) planCold(p *Plan, group uint32, end uint64) {
	for i, start := s.coldFrom(p.To); i < len(s.cold) && p.To < end; i++ {
		r := s.cold[i]
		p.add(Span{From: p.To, To: min(r.to, end), Cold: &Cold{Group: group, Object: r.object, Offset: r.offset + p.To - start}})
		start = r.to
	}
}

// coldFrom finds the flushed range that contains the byte at the given stream position. It returns
// the range's index in s.cold, and the position at which the range begins. The index is len(s.cold)
// if the byte is not flushed.
func (s *state) coldFrom(offset uint64) (index int, start uint64) {
	index = sort.Search(len(s.cold), func(i int) bool { return s.cold[i].to > offset })
	if index == 0 {
		return index, s.begin().Position
	}
	return index, s.cold[index-1].to
}

func (p *Plan) add(s Span) {
	p.Spans = append(p.Spans, s)
	p.To = s.To
}

// RecordEnds returns the positions in (from, to] at which the data of an append ends. It covers
// only the bytes that are still in memory. Like InheritedPlan, it also works for a stream that
// clients can no longer see.
func (m *Machine) RecordEnds(name Name, id, from, to uint64) []uint64 {
	s, err := m.findForRange(name, id, from, to)
	if err != nil {
		return nil
	}
	return s.hot.Ends(nil, from, to)
}

// Each calls fn with every stream that clients can see at now, in name order starting at startName,
// until fn returns false. It can take long, so use List on a machine that serves requests.
func (m *Machine) Each(startName Name, now int64, fn func(Info) bool) {
	m.EachEntry(startName, now, func(info Info, _ Entry) bool { return fn(info) })
}

// EachEntry is like Each, but also passes the stream's entry, which is valid until fn returns.
func (m *Machine) EachEntry(startName Name, now int64, fn func(Info, Entry) bool) {
	m.streams.ascendStreams(startName, func(s *state) bool {
		info, visible := s.listed(now)
		return !visible || fn(info, Entry{state: s})
	})
}

// List returns the streams whose names begin with prefix, and that clients can see at the time now.
// They are in name order, starting at startName. next is the name at which to continue, or "" at
// the end.
//
// List examines at most maxEntries streams. Streams that clients cannot see count toward this
// limit, so a short result does not mean that the listing is complete.
func (m *Machine) List(prefix string, startName Name, now int64, maxEntries int) (found []Info, next Name) {
	m.streams.ascendStreams(startName, func(s *state) bool {
		switch {
		case !strings.HasPrefix(string(s.name), prefix):
			return false
		case maxEntries == 0:
			next = s.name
			return false
		}
		maxEntries--
		if info, visible := s.listed(now); visible {
			found = append(found, info)
		}
		return true
	})
	return found, next
}

// listed returns the Info with which a stream appears in a listing. visible is false if clients
// cannot see the stream at now.
func (s *state) listed(now int64) (info Info, visible bool) {
	if s.absent || s.name.isInternal() || s.readable(now) != nil {
		return info, false
	}
	info = s.info()
	info.Touched, info.Dates = s.touched, s.readExtra().dates
	return info, true
}

// First returns the position of a stream's first untrimmed byte, with the number of records before
// it. It also works for a stream that clients cannot see, such as a pending fork. It returns the
// zero Mark if there is no such stream.
func (m *Machine) First(name Name) Mark {
	s, ok := m.streams.Get(name)
	if !ok {
		return Mark{}
	}
	return s.readExtra().first
}

// PendingFork returns the named fork if it is still being created, and otherwise nil.
func (m *Machine) PendingFork(name Name) *Fork {
	if s, ok := m.streams.cached(name); ok && s.pending {
		return s.fork
	}
	return nil
}

// HasPendingForks reports whether any fork is still being created.
func (m *Machine) HasPendingForks() bool { return tree(&m.pending).Len() > 0 }

// PendingForks returns the forks that are still being created, keyed by the fork's name.
func (m *Machine) PendingForks() map[Name]*Fork {
	forks := make(map[Name]*Fork, tree(&m.pending).Len())
	tree(&m.pending).Scan(func(name Name, _ struct{}) bool {
		if s, ok := m.streams.Get(name); ok {
			forks[name] = s.fork
		}
		return true
	})
	return forks
}

// Unsettled reports whether the group has a pending fork, or a removed fork whose reference to its
// source is not yet released.
func (m *Machine) Unsettled() bool { return m.HasPendingForks() || m.HasReleases() }
