package linear

import (
	"hash/fnv"
	"strconv"
	"time"

	"github.com/anishathalye/porcupine"
)

// state is the model of one stream. It is compared with ==, so it holds a digest instead of the
// content.
type state struct {
	present bool
	expires bool // the stream has a TTL
	closed  bool
	tail    int64
	digest  uint64
	next    [MaxProducers + 1]int32 // each producer's next number
}

// move is an operation prepared for the search, which visits it many times. Its digest is therefore
// precomputed.
type move struct {
	*Op
	content uint64 // digest of Content, or of what a creation inherits
	end     int64  // end position of an unanswered append, if it is known to be stored
	crash   bool   // a marker for the time Op.Deadline
	last    bool   // a marker after all responses
	open    bool   // the operation is unanswered, and may take effect at any later time
}

func newMove(o *Op) *move {
	if o.Kind == Create {
		return &move{Op: o, content: digest(o.Inherits)}
	}
	return &move{Op: o, content: digest(o.Content)}
}

// progress is the state of the search.
type progress struct {
	state
	crashed time.Duration // the last deadline that has passed
	ended   bool          // all answers are explained
	guesses int           // open operations that took effect since the last other one
}

// model returns the sequential model of a stream. guesses limits the open operations that take
// effect in a row; 0 means no limit.
func model(guesses int) porcupine.Model {
	return porcupine.Model{
		Init: func() any { return progress{} },
		Step: func(p, input, _ any) (bool, any) {
			ok, next := p.(progress).step(input.(*move))
			if guesses == 0 {
				next.guesses = 0
			}
			return ok && next.guesses <= guesses, next
		},
		Hash:              func(p any) uint64 { return p.(progress).hash() },
		DescribeOperation: func(input, _ any) string { return input.(*move).String() },
	}
}

// step gives no effect to an operation that is linearized after its deadline. An open operation
// without an effect may be linearized only after all responses, because each other position would
// double the search.
func (p progress) step(o *move) (bool, progress) {
	switch {
	case o.crash:
		p.crashed = o.Deadline
		return true, p
	case o.last || p.ended:
		return true, progress{ended: true}
	case o.Outcome == Unknown && o.Deadline != 0 && o.Deadline <= p.crashed:
		return true, p
	}
	ok, next := p.state.step(o)
	switch {
	case !o.open:
		p.guesses = 0
	case next == p.state:
		return false, p
	case o.end == 0:
		p.guesses++
	}
	p.state = next
	return ok, p
}

func (s state) hash() uint64 { return s.digest*31 + uint64(s.tail) }

// step reports whether o's response is valid in this state, and returns the next state. An
// operation of unknown outcome takes effect if it can; linearizing it last is equivalent to it
// never happening. A stream with a TTL is created only once, so after one operation has found it
// absent, it stays expired.
func (s state) step(o *move) (bool, state) {
	switch {
	case o.Outcome == Unknown:
		return true, s.attempt(o)
	case o.Outcome == Absent:
		return !s.present || s.expires, state{}
	case o.Kind == Create:
		return s.create(o)
	case !s.present:
		return false, s
	case o.Kind == Append:
		return s.append(o)
	case o.Kind == Close:
		s.closed = true
		return s.tail == o.Tail, s
	case o.Kind == Delete:
		return true, state{}
	case o.Kind == Head:
		return s.tail == o.Tail && s.closed == o.Closed, s
	}
	return s.tail == o.Tail && s.closed == o.Closed && s.digest == o.content, s
}

func (s state) attempt(o *move) state {
	switch {
	case o.Kind == Create && !s.present:
		return created(o)
	case !s.present:
		return s
	case o.Kind == Append && s.accepts(o.Op) && (o.end == 0 || o.end == s.tail+int64(o.Size)):
		return s.appended(o.Op)
	case o.Kind == Close:
		s.closed = true
	case o.Kind == Delete:
		return state{}
	}
	return s
}

func (s state) create(o *move) (bool, state) {
	switch o.Outcome {
	case OK:
		return !s.present && o.Tail == o.Base, created(o)
	case Repeated:
		return s.present && !s.closed && s.tail == o.Tail, s
	}
	return s.present, s
}

func created(o *move) state {
	return state{present: true, expires: o.TTL > 0, tail: o.Base, digest: o.content}
}

func (s state) append(o *move) (bool, state) {
	switch o.Outcome {
	case OK:
		next := s.appended(o.Op)
		return s.accepts(o.Op) && next.tail == o.Tail, next
	case Repeated:
		return s.repeat(o.Op)
	case Closed:
		return s.closed && !s.isDuplicate(o.Op), s
	case Unmet:
		return !s.meets(o.Op), s
	}
	return !s.closed && o.Producer > 0 && int32(o.Seq) > s.next[o.Producer], s
}

// repeat handles a response that reports a duplicate. The append may still be new: a server that
// resends it to the leader reports it as a duplicate of itself.
func (s state) repeat(o *Op) (bool, state) {
	if s.isDuplicate(o) {
		return true, s
	}
	next := s.appended(o)
	return s.accepts(o) && next.tail == o.Tail, next
}

// accepts reports whether the append would succeed and add its bytes.
func (s state) accepts(o *Op) bool {
	return !s.closed && s.meets(o) && (o.Producer == 0 || s.next[o.Producer] == int32(o.Seq))
}

// meets reports whether the append has no condition, or one that holds.
func (s state) meets(o *Op) bool { return !o.Conditional || o.IfTail == s.tail }

// isDuplicate reports whether the append is a duplicate.
func (s state) isDuplicate(o *Op) bool { return o.Producer > 0 && int32(o.Seq) < s.next[o.Producer] }

func (s state) appended(o *Op) state {
	s.tail += int64(o.Size)
	s.closed = o.Closes
	s.digest = chain(s.digest, o.Token)
	if o.Producer > 0 {
		s.next[o.Producer] = int32(o.Seq) + 1
	}
	return s
}

// digest hashes a sequence of tokens.
func digest(tokens []Token) uint64 {
	var d uint64
	for _, token := range tokens {
		d = chain(d, token)
	}
	return d
}

func chain(d uint64, token Token) uint64 {
	hash := fnv.New64a()
	text := strconv.AppendUint(make([]byte, 0, 40), d, 16)
	text = strconv.AppendInt(append(text, ' '), int64(token.Client), 10)
	text = strconv.AppendInt(append(text, '.'), int64(token.Seq), 10)
	hash.Write(text)
	return hash.Sum64()
}
