// Package pacer spreads a node's background work over time, so that it does not delay appends.
//
// A Job works in small pieces and pauses between them. The pauses shrink as the job's urgency rises
// from 0 to 1, at which it runs at full speed. The urgency is the highest of these:
//   - the bytes appended since the job began, relative to half of its size, so that work is done
//     faster than it arises;
//   - its age, relative to MaxDelay;
//   - what its owner reports, such as the nearness of a watermark or a deadline.
//
// No job pauses while the node receives few appends, or during Hurry. A nil *Pacer begins nil jobs,
// which never pause.
//
// The package does not know what the work is. docs/internals/decisions/0040-pacing.md has the
// reasons.
package pacer

import (
	"sync"
	"time"
)

// Kind is a kind of background work.
type Kind int

// The kinds of background work.
const (
	Zeroing Kind = iota
	Deletion
	Snapshot
	Transfer
	Flush
	Checkpoint
	Compaction
	Index
	Cache
	Fold
	Scrub
	Migration
	Retention
	ChecksumScan
	kinds
)

// String returns the kind's label in metrics.
func (k Kind) String() string {
	return [kinds]string{
		"zeroing", "deletion", "snapshot", "transfer", "flush", "checkpoint", "compaction", "index", "cache", "fold", "scrub", "migration",
		"retention", "patrol",
	}[k]
}

const (
	// MaxDelay is the age from which a job runs at full speed.
	MaxDelay = 20 * time.Second
	// PieceBytes is the most that a job writes between two pauses.
	PieceBytes = 256 << 10

	// activeWrites is the number of journal writes per second from which jobs are throttled.
	// Background commits alone stay below it.
	activeWrites = 16
)

// Pacer paces the background work of one node. Its methods may be called concurrently, and none
// blocks.
type Pacer struct {
	piece int64

	mu                sync.Mutex
	hurries           int
	appended          int64     // bytes appended since the start
	second            time.Time // when current began
	current, previous load
	cpu               time.Time // end of the CPU reservation that all jobs share; see Job.throttle
	work              [kinds]work
}

// load is what the journal has written in one second.
type load struct{ writes, bytes int64 }

// work is the state of one kind.
type work struct {
	disk    time.Time // like Pacer.cpu, for the pieces of this kind
	jobs    int
	since   time.Time // when jobs rose above 0
	busy    time.Duration
	left    int64 // remaining part of the jobs' sizes
	backlog int64
}

// New returns a pacer for a journal with segments of the given size, or of the default size if that
// is 0. Small segments get small pieces.
func New(segmentBytes int64) *Pacer {
	if segmentBytes == 0 {
		return &Pacer{piece: PieceBytes}
	}
	const block = 4 << 10
	return &Pacer{piece: min(PieceBytes, max(segmentBytes/8/block, 1)*block)}
}

// Piece returns how many bytes a job writes between two pauses.
func (p *Pacer) Piece() int64 {
	if p == nil {
		return PieceBytes
	}
	return p.piece
}

// Appended counts one write of the journal.
func (p *Pacer) Appended(bytes int) {
	if p == nil {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.advance(time.Now())
	p.appended += int64(bytes)
	p.current.writes++
	p.current.bytes += int64(bytes)
}

func (p *Pacer) advance(now time.Time) {
	switch age := now.Sub(p.second); {
	case age >= 2*time.Second:
		p.second, p.previous, p.current = now, load{}, load{}
	case age >= time.Second:
		p.second, p.previous, p.current = p.second.Add(time.Second), p.current, load{}
	}
}

// Active reports whether jobs are currently throttled.
func (p *Pacer) Active() bool {
	if p == nil {
		return false
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.active(time.Now())
}

func (p *Pacer) active(now time.Time) bool {
	p.advance(now)
	return p.hurries == 0 && max(p.current.writes, p.previous.writes) >= activeWrites
}

// Hurry runs all jobs at full speed until done is called, which may happen more than once.
func (p *Pacer) Hurry() (done func()) {
	if p == nil {
		return func() {}
	}
	add := func(n int) {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.hurries += n
	}
	add(1)
	return sync.OnceFunc(func() { add(-1) })
}

// SetBacklog records the pending bytes of a kind of work, including those of its running jobs.
func (p *Pacer) SetBacklog(k Kind, bytes int64) {
	if p == nil {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.work[k].backlog = bytes
}

// Usage is the statistics of one kind of work.
type Usage struct {
	Kind    Kind
	Busy    time.Duration // time in which a job was running, pauses included
	Backlog int64         // pending bytes, at least those that running jobs have left
}

// Usage returns the statistics of every kind.
func (p *Pacer) Usage() (all []Usage) {
	if p == nil {
		return nil
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	for k, w := range p.work {
		if w.jobs > 0 {
			w.busy += time.Since(w.since)
		}
		all = append(all, Usage{Kind(k), w.busy, max(w.backlog, w.left)})
	}
	return all
}

// Offset returns a fraction in [0, 1) by which the nth of several groups does its periodic work
// early. Consecutive numbers get evenly spread offsets, however many there are. phase, also in [0,
// 1), shifts them all, and differs between members.
func Offset(n uint32, phase float64) float64 {
	const goldenRatio = 0x9E3779B9 // the ratio's fractional part, in 32 bits
	return float64(n*goldenRatio+uint32(phase*(1<<32))) / (1 << 32)
}
