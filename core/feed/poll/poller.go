// Package poll asks what is new in the streams that live readers wait for, where this process has no
// replica of the stream's group and no event told it.
//
// An edge has no replicas, a node of a large cluster has few, and events may be lost. So a Poller asks the
// leader about a stream: at once after a gap in its events, soon after its first reader came, every second
// while events may be missing, and otherwise rarely. There is one question for all readers of a stream, and
// its answer reaches them as an event. Without readers it costs a timer.
//
// The package does not know where events come from, nor how questions travel: Options.Reader puts those
// that are asked at the same time into one message.
package poll

import (
	"cmp"
	"context"
	"hash/maphash"
	"slices"
	"sync"
	"time"

	"ursula/core/base/dirty"
	"ursula/core/feed"
	"ursula/core/store"
	"ursula/core/stream"
)

// Options make a Poller. Hub, Reader, Whole and Hears are required.
type Options struct {
	Hub    *feed.Hub    // has the readers, and gets the answers
	Reader store.Reader // asks the leaders
	Whole  func() bool  // reports whether a lost event would be noticed

	Hears func(stream.Name) bool // reports whether a stream's events come at all
	Here  Replicas               // default: none

	Every  time.Duration // between two questions about a stream while events may be missing; default 1 s
	Rarely int           // how many times as long it is otherwise; default 15
}

// Replicas are those of this process. They tell readers of everything in their groups.
type Replicas interface {
	Has(stream.Name) bool // reports whether there is one of the stream's group
	HasAll() bool         // the same, for all groups
}

type none struct{}

func (none) Has(stream.Name) bool { return false }
func (none) HasAll() bool         { return false }

// Poller asks about streams. Its methods may be called concurrently, and Run by one goroutine.
type Poller struct {
	o     Options
	seed  maphash.Seed
	gaps  *dirty.Set[stream.Name] // to ask about at once
	later *dirty.Set[stream.Name] // to ask about in the next turn: there was no answer

	work sync.WaitGroup
	room chan struct{} // an element for each question

	mu     sync.Mutex
	asking map[stream.Name]bool // true: again, something happened meanwhile
}

const (
	// soon is how long a new interest may take to reach all nodes: an event before that may be missed.
	soon = 100 * time.Millisecond
	// maxQuestions bounds those under way. The others wait for the next turn.
	maxQuestions = 1024
	// answerTimeout is how long an answer is waited for.
	answerTimeout = 5 * time.Second
)

// New returns a poller.
func New(o Options) *Poller {
	o.Every, o.Rarely = cmp.Or(o.Every, time.Second), cmp.Or(o.Rarely, 15)
	if o.Here == nil {
		o.Here = none{}
	}
	return &Poller{
		o: o, seed: maphash.MakeSeed(), gaps: dirty.NewSet[stream.Name](), later: dirty.NewSet[stream.Name](),
		room: make(chan struct{}, maxQuestions), asking: make(map[stream.Name]bool),
	}
}

// Ask has the leader be asked about a stream at once, if it is watched.
func (p *Poller) Ask(name stream.Name) {
	if p.o.Hub.IsWatched(name) {
		p.gaps.Mark(name)
	}
}

// Changed is told of a stream that a request changed through this process. Its readers need not wait for the
// event if that may not come.
func (p *Poller) Changed(name stream.Name) {
	if !p.tells(name) {
		p.Ask(name)
	}
}

// tells reports whether the events of a stream come, and a lost one would be noticed.
func (p *Poller) tells(name stream.Name) bool { return p.o.Whole() && p.o.Hears(name) }

// Began says that a stream has its first reader. The leader is asked soon, unless an event comes.
func (p *Poller) Began(name stream.Name) {
	if p.o.Here.Has(name) {
		return
	}
	time.AfterFunc(soon, func() {
		if _, heard := p.o.Hub.Newest(name); !heard {
			p.Ask(name)
		}
	})
}

// AskAll has the leaders be asked about all streams that are watched.
func (p *Poller) AskAll() { p.AskSome(func(stream.Name) bool { return true }) }

// AskSome does the same for some streams. Call it after a change of their leader.
func (p *Poller) AskSome(which func(stream.Name) bool) {
	for _, name := range p.watched() {
		if which(name) {
			p.gaps.Mark(name)
		}
	}
}

// watched returns the watched streams of which no replica here tells.
func (p *Poller) watched() []stream.Name {
	if p.o.Here.HasAll() {
		return nil
	}
	return slices.DeleteFunc(p.o.Hub.Watched(), p.o.Here.Has)
}

// IsTail reports whether a stream's newest event left its tail at an offset, and the next event will be heard or
// missed within a second.
func (p *Poller) IsTail(name stream.Name, at stream.Offset) bool {
	return p.o.Hub.IsTail(name, at) && p.tells(name)
}

// Run asks until ctx ends.
func (p *Poller) Run(ctx context.Context) {
	defer p.work.Wait()
	every := time.NewTicker(p.o.Every)
	defer every.Stop()
	for turn := 0; ; {
		select {
		case <-p.gaps.Kicked():
			p.ask(ctx, p.gaps.Take(), p.learn)
		case <-every.C:
			turn++
			p.ask(ctx, p.turn(turn), p.look)
		case <-ctx.Done():
			return
		}
	}
}

// turn returns the streams whose turn it is: all of them while events may be missing.
func (p *Poller) turn(n int) map[stream.Name]struct{} {
	names := p.later.Take()
	for _, name := range p.watched() {
		if !p.tells(name) || maphash.String(p.seed, string(name))%uint64(p.o.Rarely) == uint64(n%p.o.Rarely) {
			names[name] = struct{}{}
		}
	}
	return names
}

// ask asks about streams by learn or look.
func (p *Poller) ask(ctx context.Context, names map[stream.Name]struct{}, how func(context.Context, stream.Name)) {
	for name := range names {
		if p.o.Here.Has(name) || !p.begin(name) {
			continue
		}
		select {
		case p.room <- struct{}{}:
			p.work.Go(func() { p.question(ctx, name, how) })
		default:
			p.end(name)
			p.later.Add(name)
		}
	}
}

func (p *Poller) question(ctx context.Context, name stream.Name, how func(context.Context, stream.Name)) {
	defer func() { <-p.room }()
	ctx, cancel := context.WithTimeout(ctx, answerTimeout)
	defer cancel()
	for again := true; again && ctx.Err() == nil; again = p.end(name) {
		how(ctx, name)
	}
}

// begin reports whether a question is to be asked. One that is under way is repeated.
func (p *Poller) begin(name stream.Name) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	_, underWay := p.asking[name]
	p.asking[name] = underWay
	return !underWay
}

// end ends a question, and reports whether to ask it again.
func (p *Poller) end(name stream.Name) (again bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if again = p.asking[name]; again {
		p.asking[name] = false
	} else {
		delete(p.asking, name)
	}
	return again
}
