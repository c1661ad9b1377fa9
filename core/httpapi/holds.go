package httpapi

import (
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"ursula/core/base/dirty"
	"ursula/core/httpapi/conns"
	"ursula/core/store"
	"ursula/core/store/configured"
	"ursula/core/stream"
)

const (
	// maxEarly is how many appends of its own length a held append may have overtaken. The official
	// producer has five requests in flight.
	maxEarly = 8
	// maxHeld limits the held appends of one producer.
	maxHeld = 128
	// holdOverhead is the memory of a held append besides its body: a goroutine and a watch.
	holdOverhead = 8 << 10
	// holdShare divides the memory for request bodies, and the watches, into the part for holds.
	holdShare = 8
)

// holds decides which early appends are held (see heldAppend), and tells them when a predecessor
// has succeeded on this server. Only settle blocks.
type holds struct {
	tails     Tails
	present   store.Reader
	ids       identities
	limit     int64 // sum of all charges
	minCharge int64 // makes limit bound the watches too

	charged atomic.Int64 // changes under mu; saves appends the lock while nothing is held

	mu        sync.Mutex
	producers map[producerKey][]*heldAppend
	clients   map[string]int64       // charges of each client
	suspended map[connectionKey]bool // see suspend
}

// producerKey identifies a producer of one stream, and not of a later stream with the same name.
type producerKey struct {
	name        stream.Name
	incarnation uint64
	id          string
}

func (h *heldAppend) key() producerKey {
	return producerKey{h.command.Name, h.incarnation, h.command.Producer.ID}
}

// connectionKey identifies a client's connection. The address tells apart the clients behind a
// trusted proxy, and the connections that are not TCP, for which conn is nil.
type connectionKey struct {
	conn    *conns.Conn
	address string
}

func newHolds(o *Options, ids identities) *holds {
	return &holds{
		tails:     o.Tails,
		present:   o.Present,
		ids:       ids,
		limit:     o.InFlight / holdShare,
		minCharge: o.InFlight / int64(o.LiveReaders),
		producers: make(map[producerKey][]*heldAppend),
		clients:   make(map[string]int64),
		suspended: make(map[connectionKey]bool),
	}
}

// proposed is an append whose first attempt has ended.
type proposed struct {
	request *http.Request
	command *stream.Command
	first   appendOutcome
	propose func() (stream.Result, error) // makes another attempt
	// earlier is the outcome of the previous append of the same pipeline, if that one was early.
	earlier *appendOutcome
}

// settle returns an append's outcome. If the append is early, settle holds it.
func (s *holds) settle(p proposed, b *body) appendOutcome {
	if p.first.err == nil {
		s.applied(p.command.Name, &p.first.result)
		return p.first
	}
	_, isEarly := missingSeq(p.first.err)
	if !isEarly {
		return p.first
	}
	early := &earlyAppend{
		request: p.request,
		command: p.command,
		propose: p.propose,
		present: s.present,
		refusal: p.first,
		latest:  p.first,
	}
	if !early.bind(s.ids) {
		return p.first
	}
	if p.earlier != nil {
		early.follow(*p.earlier)
	}
	if early.latest.err == nil {
		s.applied(p.command.Name, &early.latest.result)
	}
	if early.final {
		return early.latest
	}
	if held := s.begin(early, b); held != nil {
		held.run(p.request.Context())
	}
	return early.latest
}

// begin holds an early append, and the caller must then call run. It returns nil if the append may
// not be held.
func (s *holds) begin(early *earlyAppend, b *body) *heldAppend {
	r, c, missing := early.request, early.command, early.missing()
	// A copy reads its checkpoints with gaps, several for each stream, and never overtakes itself.
	if configured.IsFromCopy(c) {
		return nil
	}
	// The SDKs send a temporary producer's appends one at a time, and learn from this refusal that
	// the stream has forgotten it, or was created again.
	if missing == 0 && strings.HasPrefix(c.Producer.ID, stream.TemporaryPrefix) {
		return nil
	}
	size := max(b.mem.all, int64(len(b.data))) + holdOverhead
	h := &heldAppend{
		earlyAppend: early,
		holds:       s,
		client:      b.mem.client,
		conn:        connectionKey{conns.From(r.Context()), r.RemoteAddr},
		charge:      max(size, s.minCharge),
		deadline:    time.Now().Add(holdTime),
		turn:        make(chan struct{}, 1),
		done:        make(chan struct{}),
	}
	if !s.add(r, h, missing) {
		return nil
	}
	// Waiting for memory would evict the uploads of others.
	b.mem.noWait = true
	if b.mem.growTo(r.Context(), size) != nil {
		s.end(h)
		return nil
	}
	return h
}

// add registers h, unless it is too early or exceeds a limit.
func (s *holds) add(r *http.Request, h *heldAppend, missing uint64) bool {
	c, key := h.command, h.key()
	s.mu.Lock()
	defer s.mu.Unlock()
	held, own := s.producers[key], s.clients[h.client]
	// A client gets half of what the others leave, so there is room for the next one.
	if own+h.charge > (s.limit-s.charged.Load()+own)/2 || len(held) >= maxHeld ||
		r.ProtoMajor == 1 && s.suspended[h.conn] {
		return false
	}
	for _, other := range held {
		// The numbers of held appends are not missing, or a long pipeline would be cut off.
		if p := other.command.Producer; p.Epoch == c.Producer.Epoch && missing <= p.Seq && p.Seq < firstSeq(c) {
			missing, h.before = p.Seq+1, other
		}
	}
	if firstSeq(c)-missing > maxEarly*(c.SeqSpan+1) {
		return false
	}
	s.producers[key], s.clients[h.client] = append(held, h), own+h.charge
	s.charged.Add(h.charge)
	return true
}

// end removes h. Its memory stays reserved until its body is released.
func (s *holds) end(h *heldAppend) {
	if h.watch != nil {
		h.watch.Close()
	}
	key := h.key()
	s.mu.Lock()
	defer s.mu.Unlock()
	s.producers[key] = slices.DeleteFunc(s.producers[key], func(other *heldAppend) bool { return other == h })
	if len(s.producers[key]) == 0 {
		delete(s.producers, key)
	}
	if s.clients[h.client] -= h.charge; s.clients[h.client] == 0 {
		delete(s.clients, h.client)
	}
	s.charged.Add(-h.charge)
	close(h.done)
}

// applied reports that a stream has accepted an append.
func (s *holds) applied(name stream.Name, accepted *stream.Result) {
	last := accepted.Producer
	if last.ID == "" || s.charged.Load() == 0 {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, h := range s.producers[producerKey{name, incarnationOf(accepted), last.ID}] {
		if epoch := h.command.Producer.Epoch; epoch < last.Epoch || epoch == last.Epoch && firstSeq(h.command) <= last.Seq+1 {
			dirty.Wake(h.turn)
		}
	}
}

// suspend stops holding for holdTime on the HTTP/1 connection of a request that was held in vain.
// The requests that are pipelined behind it would otherwise each wait in turn. Refusals do not
// extend that time, or a producer whose requests are all early would never recover.
func (s *holds) suspend(conn connectionKey) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.suspended[conn] {
		return
	}
	s.suspended[conn] = true
	time.AfterFunc(holdTime, func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		delete(s.suspended, conn)
	})
}
