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
	// maxEarly is how many appends of its own length an early append may have overtaken. The
	// official producer has five requests in flight.
	maxEarly = 8
	// maxWaiting limits the waiting appends of one producer.
	maxWaiting = 128
	// waitOverhead is the memory of an early append besides its body: a goroutine and a watch.
	waitOverhead = 8 << 10
	// waitShare divides the memory for request bodies, and the watches, into the part for early
	// appends.
	waitShare = 8
)

// earlyWaits decides which early appends may wait (see waitingAppend), and tells them when a
// predecessor has succeeded on this server. Only settle blocks.
type earlyWaits struct {
	tails     Tails
	present   store.Reader
	limit     int64 // sum of all charges
	minCharge int64 // makes limit bound the watches too

	charged atomic.Int64 // changes under mu; saves appends the lock while no append waits

	mu        sync.Mutex
	producers map[producerKey][]*waitingAppend
	clients   map[string]int64       // charges of each client
	suspended map[connectionKey]bool // see suspend
}

// producerKey identifies a producer of one stream, and not of a later stream with the same name.
type producerKey struct {
	name        stream.Name
	incarnation uint64
	id          string
}

func (w *waitingAppend) key() producerKey {
	return producerKey{w.command.Name, w.incarnation, w.command.Producer.ID}
}

// connectionKey identifies a client's connection. The address tells apart the clients behind a
// trusted proxy, and the connections that are not TCP, for which conn is nil.
type connectionKey struct {
	conn    *conns.Conn
	address string
}

func newEarlyWaits(o *Options) *earlyWaits {
	return &earlyWaits{
		tails:     o.Tails,
		present:   o.Present,
		limit:     o.InFlight / waitShare,
		minCharge: o.InFlight / int64(o.LiveReaders),
		producers: make(map[producerKey][]*waitingAppend),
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

// settle returns an append's outcome. If the append is early, settle lets it wait.
func (s *earlyWaits) settle(p proposed, b *body) appendOutcome {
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
	if !early.bind() {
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
	if waiting := s.begin(early, b); waiting != nil {
		waiting.run(p.request.Context())
	}
	return early.latest
}

// begin starts the wait of an early append, and the caller must then call run. It returns nil if
// the append may not wait.
func (s *earlyWaits) begin(early *earlyAppend, b *body) *waitingAppend {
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
	size := max(b.mem.all, int64(len(b.data))) + waitOverhead
	w := &waitingAppend{
		earlyAppend: early,
		waits:       s,
		client:      b.mem.client,
		conn:        connectionKey{conns.From(r.Context()), r.RemoteAddr},
		charge:      max(size, s.minCharge),
		deadline:    time.Now().Add(earlyWait),
		turn:        make(chan struct{}, 1),
		done:        make(chan struct{}),
	}
	if !s.add(r, w, missing) {
		return nil
	}
	// Waiting for memory would evict the uploads of others.
	b.mem.noWait = true
	if b.mem.growTo(r.Context(), size) != nil {
		s.end(w)
		return nil
	}
	return w
}

// add registers w, unless it is too early or exceeds a limit.
func (s *earlyWaits) add(r *http.Request, w *waitingAppend, missing uint64) bool {
	c, key := w.command, w.key()
	s.mu.Lock()
	defer s.mu.Unlock()
	waiting, own := s.producers[key], s.clients[w.client]
	// A client gets half of what the others leave, so there is room for the next one.
	if own+w.charge > (s.limit-s.charged.Load()+own)/2 || len(waiting) >= maxWaiting ||
		r.ProtoMajor == 1 && s.suspended[w.conn] {
		return false
	}
	for _, other := range waiting {
		// The numbers of waiting appends are not missing, or a long pipeline would be cut off.
		if p := other.command.Producer; p.Epoch == c.Producer.Epoch && missing <= p.Seq && p.Seq < firstSeq(c) {
			missing, w.before = p.Seq+1, other
		}
	}
	if firstSeq(c)-missing > maxEarly*(c.SeqSpan+1) {
		return false
	}
	s.producers[key], s.clients[w.client] = append(waiting, w), own+w.charge
	s.charged.Add(w.charge)
	return true
}

// end removes w. Its memory stays reserved until its body is released.
func (s *earlyWaits) end(w *waitingAppend) {
	if w.watch != nil {
		w.watch.Close()
	}
	key := w.key()
	s.mu.Lock()
	defer s.mu.Unlock()
	s.producers[key] = slices.DeleteFunc(s.producers[key], func(other *waitingAppend) bool { return other == w })
	if len(s.producers[key]) == 0 {
		delete(s.producers, key)
	}
	if s.clients[w.client] -= w.charge; s.clients[w.client] == 0 {
		delete(s.clients, w.client)
	}
	s.charged.Add(-w.charge)
	close(w.done)
}

// applied reports that a stream has accepted an append.
func (s *earlyWaits) applied(name stream.Name, accepted *stream.Result) {
	last := accepted.Producer
	if last.ID == "" || s.charged.Load() == 0 {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, w := range s.producers[producerKey{name, incarnationOf(accepted), last.ID}] {
		if epoch := w.command.Producer.Epoch; epoch < last.Epoch || epoch == last.Epoch && firstSeq(w.command) <= last.Seq+1 {
			dirty.Wake(w.turn)
		}
	}
}

// suspend is called after an early append has waited in vain. For the duration earlyWait, no other
// append of its HTTP/1 connection may wait. The requests that are pipelined behind it would
// otherwise each wait in turn. Refusals do not extend that time, or a producer whose requests are
// all early would never recover.
func (s *earlyWaits) suspend(conn connectionKey) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.suspended[conn] {
		return
	}
	s.suspended[conn] = true
	time.AfterFunc(earlyWait, func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		delete(s.suspended, conn)
	})
}
