package linear

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"time"
)

// Sight records that a live reader had received everything up to Tail at time At.
type Sight struct {
	At   time.Duration
	Tail int64
}

// Tail is what one live reader received from a stream over all its connections, starting at
// position From.
type Tail struct {
	Reader  int
	Stream  string
	From    int64
	Content string
	Sights  []Sight `json:",omitempty"`
}

// Final is one node's state of a stream after all faults were healed and all clients had stopped.
type Final struct {
	Node    int
	Stream  string
	Present bool
	Closed  bool  `json:",omitzero"`
	Tail    int64 `json:",omitzero"`
	Content string
}

// History is everything that the clients observed. Its slices are unordered.
type History struct {
	Skew   time.Duration // the largest difference between two nodes' clocks
	Ops    []Op
	Tails  []Tail
	Finals []Final

	// Only a test that knows which starts were suspect sets the following.

	Trusted []Span          // in these, no node had a suspect start to recover from
	Losses  []time.Duration // at these moments, every stream may have lost acknowledged data
}

// Span is a part of a history's time.
type Span struct{ From, To time.Duration }

// line is one line of a history's file: exactly one field is set.
type line struct {
	Op    *Op    `json:",omitempty"`
	Tail  *Tail  `json:",omitempty"`
	Final *Final `json:",omitempty"`

	Skew    time.Duration  `json:",omitzero"`
	Trusted *Span          `json:",omitempty"`
	Loss    *time.Duration `json:",omitempty"`
}

var errLine = errors.New("a line holds one operation, tail, final, skew, trusted span or loss")

// Write writes the history as lines of JSON.
func (h *History) Write(w io.Writer) error {
	buffered := bufio.NewWriter(w)
	encoder := json.NewEncoder(buffered)
	encoder.SetEscapeHTML(false)
	var errs []error
	if h.Skew > 0 {
		errs = append(errs, encoder.Encode(line{Skew: h.Skew}))
	}
	for i := range h.Trusted {
		errs = append(errs, encoder.Encode(line{Trusted: &h.Trusted[i]}))
	}
	for i := range h.Losses {
		errs = append(errs, encoder.Encode(line{Loss: &h.Losses[i]}))
	}
	for i := range h.Ops {
		errs = append(errs, encoder.Encode(line{Op: &h.Ops[i]}))
	}
	for i := range h.Tails {
		errs = append(errs, encoder.Encode(line{Tail: &h.Tails[i]}))
	}
	for i := range h.Finals {
		errs = append(errs, encoder.Encode(line{Final: &h.Finals[i]}))
	}
	return errors.Join(append(errs, buffered.Flush())...)
}

// ReadHistory reads what Write wrote.
func ReadHistory(r io.Reader) (*History, error) {
	decoder := json.NewDecoder(r)
	decoder.DisallowUnknownFields()
	h := &History{}
	for number := 1; ; number++ {
		var l line
		err := decoder.Decode(&l)
		if errors.Is(err, io.EOF) {
			return h, nil
		}
		if err == nil {
			err = h.add(l)
		}
		if err != nil {
			return nil, fmt.Errorf("line %d of the history: %w", number, err)
		}
	}
}

func (h *History) add(l line) error {
	switch {
	case l == line{Op: l.Op} && l.Op != nil:
		h.Ops = append(h.Ops, *l.Op)
	case l == line{Tail: l.Tail} && l.Tail != nil:
		h.Tails = append(h.Tails, *l.Tail)
	case l == line{Final: l.Final} && l.Final != nil:
		h.Finals = append(h.Finals, *l.Final)
	case l == line{Skew: l.Skew} && l.Skew > 0:
		h.Skew = l.Skew
	case l == line{Trusted: l.Trusted} && l.Trusted != nil:
		h.Trusted = append(h.Trusted, *l.Trusted)
	case l == line{Loss: l.Loss} && l.Loss != nil:
		h.Losses = append(h.Losses, *l.Loss)
	default:
		return errLine
	}
	return nil
}

// Kind is the type of an operation.
type Kind string

// The kinds of operations. The search includes a successful Read only if it returned the whole
// stream and was up to date.
const (
	Create Kind = "create"
	Append Kind = "append"
	Close  Kind = "close"
	Delete Kind = "delete"
	Head   Kind = "head"
	Read   Kind = "read"
)

// Outcome is what the client knows about an operation.
type Outcome string

// The outcomes. All but Unknown are definite; those after Repeated had no effect.
const (
	OK Outcome = "ok"
	// Repeated means that the request took effect, possibly earlier: a producer's duplicate, a
	// stream that exists.
	Repeated Outcome = "repeated"
	Absent   Outcome = "absent" // there is no such stream
	Closed   Outcome = "closed" // the stream is closed
	Gap      Outcome = "gap"    // the producer's number is too high for this stream
	Unmet    Outcome = "unmet"  // the stream does not end where a conditional append expects
	// Exists means that the name is taken by a stream of another configuration, or by a bucket.
	Exists   Outcome = "exists"
	NotEmpty Outcome = "filled" // the bucket has streams
	// Part is a read of less than the stream: it proves that the stream was there, and has an
	// Excerpt.
	Part    Outcome = "part"
	Refused Outcome = "refused" // refused for a reason unrelated to the stream's state
	Unknown Outcome = "unknown" // the request may have taken effect, or may still do so
)

// MaxProducers bounds the producers of a history; they are numbered from 1.
const MaxProducers = 16

// Op is one request on a stream or bucket, with its result. Times are relative to the start of the
// history, on one monotonic clock.
type Op struct {
	Client   int
	Node     int    // the node that was asked, for human readers only
	Stream   string // stream or bucket name; see OnBucket
	Kind     Kind
	Invoked  time.Duration
	Returned time.Duration // when the response arrived or, for Unknown, the client gave up
	Outcome  Outcome

	Token    Token   `json:",omitzero"` // Append
	Size     int     `json:",omitzero"` // Append: bytes
	Producer int     `json:",omitzero"` // Append: 0 without producer headers
	Seq      int     `json:",omitzero"` // Append: the producer's number, from 0
	Closes   bool    `json:",omitzero"` // Append: it also closes the stream
	Source   string  `json:",omitzero"` // Create: the source of a fork
	Inherits []Token `json:",omitempty"`
	// Base is, for Create, the number of bytes that a fork inherits, or that the request's body
	// has.
	Base int64 `json:",omitzero"`

	// Deadline, if set, is the last moment at which an operation of Unknown outcome can take
	// effect, because all servers have crashed by then.
	Deadline time.Duration `json:",omitzero"`

	// A Conditional append takes effect only if the stream has IfTail bytes.
	Conditional bool  `json:",omitzero"`
	IfTail      int64 `json:",omitzero"`

	TTL time.Duration `json:",omitzero"` // Create: 0 means no expiry

	// Unrenewed says that a Read may not have renewed the TTL: a disk was full.
	Unrenewed bool `json:",omitzero"`

	// Incarnation is the second number of the offset at Tail, or 0 if that is unknown.
	Incarnation uint64 `json:",omitzero"`

	Tail    int64   `json:",omitzero"` // bytes in the stream, if the answer said so
	Closed  bool    `json:",omitzero"`
	Content []Token `json:",omitempty"` // Read
	// Excerpt replaces Content in a Read whose response was not the whole, current stream.
	Excerpt []Location `json:",omitempty"`
	Torn    string     `json:",omitzero"` // Read: why the body could not be parsed completely
	Note    string     `json:",omitzero"` // the response or error, for human readers
}

// writes reports whether the operation may change the stream.
func (o *Op) writes() bool { return o.Kind != Head && o.Kind != Read }

// reportsTail reports whether o.Tail was the stream's tail at some time during the operation.
func (o *Op) reportsTail() bool {
	return o.Outcome == OK && (o.Kind == Append || o.Kind == Close || o.Kind == Head || o.Kind == Read)
}

func (o *Op) String() string {
	text := fmt.Sprintf("c%d n%d %s %s [%v, %v] %s", o.Client, o.Node, o.Kind, o.Stream, o.Invoked, o.Returned, o.Outcome)
	switch {
	case o.Kind == Append:
		text += fmt.Sprintf(" %v producer %d/%d", o.Token, o.Producer, o.Seq)
	case o.Kind == Read:
		text += fmt.Sprintf(" %d appends", len(o.Content))
	}
	return fmt.Sprintf("%s tail %d closed %v", text, o.Tail, o.Closed)
}

// Token identifies an append across all streams, by its client and that client's increasing
// counter. Retries keep the token.
type Token struct{ Client, Seq int }

func (t Token) String() string { return fmt.Sprintf("%d.%d", t.Client, t.Seq) }

// MarshalText is the form of a token in a history's file.
func (t Token) MarshalText() ([]byte, error) { return []byte(t.String()), nil }

// UnmarshalText reads what MarshalText wrote.
func (t *Token) UnmarshalText(text []byte) error {
	_, err := fmt.Sscanf(string(text), "%d.%d", &t.Client, &t.Seq)
	return err
}
