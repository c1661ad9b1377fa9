package clients

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"sync"

	"ursula/integration/lib/linear"
	"ursula/integration/lib/wire"
)

// subscriber appends to the streams of a subscription and processes its wakes, which it gets from a
// wake stream or as a webhook. It checks that cursors move exactly as far as it acknowledges, that
// generations rise, that an old lease is fenced, and that every append is delivered in the end.
type subscriber struct {
	script
	root    string // "" for that of the built-in bucket
	id      string
	webhook string // "" for pull-wake
	streams []string

	wakeOffset string // read offset in the wake stream
	previous   *lease // the last one that was claimed

	mu       sync.Mutex // the webhook's endpoint runs concurrently with the steps
	cursors  map[string]*cursor
	received int    // webhook requests
	callback *lease // accepted by the endpoint, and not reported yet
}

// cursor has positions in one stream.
type cursor struct {
	tail      int64 // position after the last acknowledged append
	delivered int64 // the largest tail in a wake
	offered   int64 // the largest position that the client tried to acknowledge
	acked     int64 // the largest one that the server confirmed
}

// lease is a claim, or the body of a webhook request.
type lease struct {
	WakeID        string `json:"wake_id"`
	Generation    uint64
	Token         string
	CallbackToken string `json:"callback_token"`
	Streams       []link
}

type link struct {
	Path  string
	Acked string `json:"acked_offset"`
	Tail  string `json:"tail_offset"`
}

// jobSize is the size of each append.
const jobSize = linear.MinSize

func newSubscriber(p baseClient, webhook string) *subscriber {
	s := blankSubscriber(p, "", fmt.Sprint("jobs-", p.id), webhook)
	s.subscribe()
	return s
}

func blankSubscriber(p baseClient, root, id, webhook string) *subscriber {
	return &subscriber{baseClient: p, root: root, id: id, webhook: webhook, wakeOffset: "-1", cursors: map[string]*cursor{}}
}

// subscribe queues the requests that create the subscription and its streams.
func (s *subscriber) subscribe() {
	s.plan, s.finish = s.choose, s.drain
	created := s.expect("", http.StatusCreated, http.StatusOK)
	config := map[string]any{"type": "webhook", "pattern": s.id + "/**", "lease_ttl_ms": 5000, "webhook": map[string]string{"url": s.webhook}}
	if s.webhook == "" {
		config = map[string]any{"type": "pull-wake", "pattern": s.id + "/**", "lease_ttl_ms": 2000, "wake_stream": s.id + "-wakes"}
		s.then(http.MethodPut, s.root+s.id+"-wakes", nil, created, asJSON())
	}
	s.then(http.MethodPut, s.path(""), encode(config), created, asJSON())
	s.streams = []string{s.id + "/a", s.id + "/deep/b", s.id + "-linked"}
	for _, stream := range s.streams {
		s.cursors[stream] = &cursor{}
		s.then(http.MethodPut, s.root+stream, nil, created)
	}
	s.then(http.MethodPost, s.path("/streams"), encode(map[string]any{"streams": s.streams[2:]}), s.expect("", http.StatusNoContent), asJSON())
}

// reread does nothing, because a subscriber's last requests are not only reads.
func (s *subscriber) reread(context.Context, int) error { return nil }

func (s *subscriber) path(rest string) string { return s.root + "__ds/subscriptions/" + s.id + rest }

func (s *subscriber) choose(context.Context) {
	if s.chance(6) {
		s.describe()
	}
	if s.chance(2) {
		s.append(s.streams[s.random.IntN(len(s.streams))])
	}
	s.work()
}

func (s *subscriber) append(stream string) {
	c := s.cursors[stream]
	s.then(http.MethodPost, s.root+stream, linear.Payload(s.token(), jobSize), func(reply wire.Reply) error {
		s.mu.Lock()
		defer s.mu.Unlock()
		c.tail += jobSize
		if !reply.OK() {
			return errAnswer
		}
		return nil
	}, wire.Producer(s.id, 0, int(c.tail/jobSize))...)
}

// work claims a wake if the wake stream has a new one, or reports one that the webhook accepted.
func (s *subscriber) work() {
	s.mu.Lock()
	accepted := s.callback
	s.callback = nil
	s.mu.Unlock()
	if accepted != nil {
		s.acknowledge("/callback", kindCallback, accepted)
	}
	if s.webhook != "" {
		return
	}
	s.then(http.MethodGet, s.root+s.id+"-wakes?offset="+s.wakeOffset, nil, func(reply wire.Reply) error {
		var wakes []lease
		if err := decode(reply, &wakes); err != nil {
			return err
		}
		s.wakeOffset = reply.Next()
		if len(wakes) > 0 {
			s.then(http.MethodPost, s.path("/claim"), []byte(`{"worker":"w"}`), s.claimed, asJSON())
		}
		return nil
	})
}

func (s *subscriber) claimed(reply wire.Reply) error {
	if reply.Status == http.StatusConflict { // no work, or an earlier claim has the lease
		return nil
	}
	l, previous := new(lease), s.previous
	if err := decode(reply, l); err != nil {
		return err
	}
	if previous != nil && l.Generation <= previous.Generation {
		return fmt.Errorf("%w: generation %d was claimed before", errAnswer, previous.Generation)
	}
	s.previous = l
	s.world.notes.count(kindClaim)
	switch choice := s.random.IntN(8); {
	case choice == 0: // the lease expires
	case choice == 1:
		s.report("/release", l, nil, s.unlessFenced(kindRelease, func() {}))
	case choice == 2 && previous != nil:
		s.report("/release", previous, nil, s.fenced)
		fallthrough
	default:
		s.acknowledge("/ack", kindAck, l)
	}
	return s.checkLinks(l.Streams, true)
}

// checkLinks compares cursors and tails with what the client has done. If they are not current,
// they may be from any earlier time.
func (s *subscriber) checkLinks(links []link, current bool) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, l := range links {
		c := s.cursors[l.Path]
		acked, err := wire.Position(l.Acked)
		if c == nil || err != nil || acked > c.offered || current && acked < c.acked {
			return fmt.Errorf("%w: the link is %+v, and the client has %+v", errAnswer, l, c)
		}
		if tail, err := wire.Position(l.Tail); err == nil {
			c.delivered = max(c.delivered, tail)
			if tail > c.tail+jobSize || current && tail != c.tail {
				return fmt.Errorf("%w: the link is %+v, and the client has %+v", errAnswer, l, c)
			}
		}
	}
	return nil
}

// advance moves one of the positions in each stream of a lease to the lease's tail.
func (s *subscriber) advance(l *lease, position func(*cursor) *int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, link := range l.Streams {
		if tail, err := wire.Position(link.Tail); err == nil && s.cursors[link.Path] != nil {
			at := position(s.cursors[link.Path])
			*at = max(*at, tail)
		}
	}
}

func offered(c *cursor) *int64 { return &c.offered }

func (s *subscriber) acknowledge(verb, kind string, l *lease) {
	var acks []map[string]string
	for _, link := range l.Streams {
		acks = append(acks, map[string]string{"stream": link.Path, "offset": link.Tail})
	}
	s.advance(l, offered)
	s.report(verb, l, acks, s.unlessFenced(kind, func() { s.advance(l, func(c *cursor) *int64 { return &c.acked }) }))
}

func (s *subscriber) report(verb string, l *lease, acks []map[string]string, accept check) {
	body := encode(map[string]any{"wake_id": l.WakeID, "generation": l.Generation, "acks": acks, "done": true})
	s.then(http.MethodPost, s.path(verb), body, accept, asJSON(), wire.Field{Name: "Authorization", Value: "Bearer " + l.Token + l.CallbackToken})
}

// unlessFenced accepts a success, and the refusal of a lease that has expired meanwhile.
func (s *subscriber) unlessFenced(kind string, succeeded func()) check {
	return func(reply wire.Reply) error {
		if !reply.OK() {
			return s.fenced(reply)
		}
		s.world.notes.count(kind)
		succeeded()
		return nil
	}
}

func (s *subscriber) fenced(reply wire.Reply) error {
	if body := string(reply.Body); !strings.Contains(body, "FENCED") && !strings.Contains(body, "TOKEN_EXPIRED") {
		return fmt.Errorf("%w: want the refusal of an old lease", errAnswer)
	}
	s.world.notes.count(kindFenced)
	return nil
}

func (s *subscriber) describe() {
	s.then(http.MethodGet, s.path(""), nil, func(reply wire.Reply) error {
		var l lease
		if err := decode(reply, &l); err != nil {
			return err
		}
		return s.checkLinks(l.Streams, true)
	})
}

// drain works until every append was delivered. It appends nothing, so a lost wake is not replaced.
func (s *subscriber) drain() {
	s.mu.Lock()
	for _, c := range s.cursors {
		s.finished = s.finished && c.delivered >= c.tail
	}
	s.mu.Unlock()
	s.work()
	if s.finished {
		s.describe()
	}
}

// ServeHTTP is the webhook's endpoint. In turn it fails, defers to a callback, and finishes the
// wake.
func (s *subscriber) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	l := new(lease)
	if json.NewDecoder(r.Body).Decode(l) != nil { // the connection broke
		w.WriteHeader(http.StatusBadRequest)
		return
	}
	s.mu.Lock()
	s.received++
	turn := s.received % 6
	if turn == 1 || turn == 4 {
		s.callback = l
	}
	s.mu.Unlock()
	if turn == 0 {
		w.WriteHeader(http.StatusInternalServerError)
		return
	}
	if err := s.checkLinks(l.Streams, false); err != nil {
		s.world.notes.violation("webhook of %s: %v", s.id, err)
	}
	s.world.notes.count(kindWebhook)
	if turn != 1 && turn != 4 {
		s.advance(l, offered)
		_, _ = w.Write([]byte(`{"done":true}`)) // the server repeats the request if this is lost
	}
}
