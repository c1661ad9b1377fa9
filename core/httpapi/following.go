package httpapi

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"sync"
	"time"

	"ursula/core/awareness"
	"ursula/core/base/fair"
	"ursula/core/feed"
	"ursula/core/httpapi/access"
	"ursula/core/httpapi/follow"
	"ursula/core/httpapi/renewal"
	"ursula/core/store"
	"ursula/core/stream"
)

var errFollowList = errors.New("invalid list of streams")

// maxFollowList bounds the bytes of a list of streams to follow.
const maxFollowList = 4 << 20

const (
	// pageWait is how long a page of a list waits for memory before its stream is reported as
	// delayed. It is long because the next read has to fetch the page's bytes again to find its
	// end.
	pageWait = 30 * time.Second

	// pageRetry is the pause between two attempts to reserve that memory.
	pageRetry = 100 * time.Millisecond
)

func newFollowServer(o *Options, renewals *renewal.Keeper) *follow.Server {
	return follow.New(follow.Options{
		Feed:      o.Changes,
		Reader:    o.Reader,
		Present:   o.Present,
		Lister:    o.Buckets,
		Awareness: o.Awareness,
		Renewals:  renewals,
		Heartbeat: o.Heartbeat,
		Queued:    o.Queued,
		ReadBytes: o.Answers / 4,
		Explain: func(name stream.Name, err error) follow.Problem {
			if errors.Is(err, access.ErrHidden) {
				err = asNotFound(err)
			}
			p := problemOf(err)
			if p.Status == http.StatusInternalServerError {
				o.Logger.Error("following a stream failed", "stream", string(name), "error", err)
			}
			return follow.Problem{Status: p.Status, Code: p.Code, Detail: p.Detail, Temporary: isTemporary(p.Status)}
		},
	})
}

// isFollow reports whether a request for the streams of a bucket asks for SSE events instead of a
// listing.
func isFollow(r *http.Request) bool {
	return r.Method == http.MethodPost || r.Method == http.MethodGet && isLive(r.URL.Query())
}

// followHandler serves the requests that follow many streams on one SSE connection.
type followHandler struct {
	auth       authorizer
	server     *follow.Server
	buckets    Buckets
	events     eventResponder
	bodies     *bodyPool
	pages      *pageWriter
	responses  *memory
	slots      *fair.Budget
	listChecks *fair.Budget // limits how many long lists are parsed at a time
}

// followRequest is one request that follows many streams. It holds the resources that are charged
// to its client.
type followRequest struct {
	h     *followHandler
	grant access.Grant
	slot  *slot
	// refusals reserves memory for listed streams that the client may not read, until their error
	// events are sent.
	refusals reservation
	client   follow.Client
	list     *follow.List // nil if the request follows a prefix

	attributes bool // for a prefix: include the attributes of streams

	mu     sync.Mutex
	unsent []*reservation // reservations for data that is waiting to be sent
}

// serve serves a request to follow a list of streams, or all streams with a name prefix. If it
// returns an error, it has written no response.
func (h *followHandler) serve(w http.ResponseWriter, r *http.Request, t target) error {
	prefix := t.bucket + "/" + r.URL.Query().Get("prefix")
	op, name := access.ReadAll, prefix+anySuffix
	if r.Method == http.MethodPost {
		op, name = access.Follow, prefix
	}
	grant, err := h.auth.ask(r, op, name)
	if err != nil {
		return err
	}
	makeExpiryMonotonic(&grant, h.events.conns.now)
	f := &followRequest{h: h, grant: grant, refusals: reservation{memory: h.responses, client: grant.Client}}
	f.slot = newSlot(h.slots, &f.grant)
	defer f.grant.End()
	defer f.refusals.release()
	if live := r.URL.Query().Get("live"); live != "sse" {
		return fmt.Errorf("%w: live=%.20q: following many streams takes live=sse", errParameter, live)
	}
	if f.attributes, err = wantsAttributes(r.URL.Query()); err != nil {
		return err
	}
	streams, err := takeLiveStream(w, r)
	if err != nil {
		return err
	}
	defer streams.release()
	further := access.Subsequent(r)
	f.client = follow.Client{
		Name: grant.Client, Holder: f.slot, Shrink: f.shrink, Lifetime: h.events.conns.lifetime(),
		Searches:  h.pages.searches.of(grant.Client),
		MayRead:   func(name stream.Name) error { return h.auth.allowed(further, access.Read, name) },
		MayFollow: func() error { return h.auth.allowed(further, op, stream.Name(name)) },
	}
	if op == access.Follow {
		err = f.admitList(r, t.bucket)
	} else if err = checkBucket(r.Context(), h.buckets, t.bucket); err == nil {
		err = f.admit(r.Context(), follow.Size{Streams: 1})
	}
	if err == nil {
		h.events.respond(w, r, &f.grant, func(ctx context.Context, to eventWire) { f.send(ctx, to, prefix) })
	}
	return err
}

// admitList reads the list of streams to follow from the request body, and counts those streams
// against the client's limits.
//
// A stream that the client may not read does not count against the limit on followed streams. But
// its name stays in memory until the server has sent an error event for it. So admitList reserves
// memory for these names, from the memory budget that all responses share.
func (f *followRequest) admitList(r *http.Request, bucket string) error {
	b := f.h.bodies.newBody(f.grant.Client)
	defer b.release(true)
	if err := b.read(r, maxFollowList); err != nil {
		return err
	}
	if err := b.decodeText(r.Context(), errFollowList); err != nil {
		return err
	}
	if err := f.checkList(r.Context(), b, bucket); err != nil {
		return err
	}
	bytes := f.list.RefusedBytes()
	f.refusals.isLarge = bytes > smallBody
	if err := f.refusals.growTo(r.Context(), bytes); err != nil {
		return err
	}
	return f.admit(r.Context(), f.list.Size())
}

// checkList parses the list of streams to follow, and authorizes each stream. A long list takes
// milliseconds of CPU time, and even a client without a credential can send one. To keep such
// clients from using up the CPU, the server checks only a few long lists at a time. Other requests
// with long lists wait for their turn.
func (f *followRequest) checkList(ctx context.Context, b *body, bucket string) error {
	if b.mem.all > 0 { // a long list: only a body larger than freeBody has reserved memory
		turn := f.h.listChecks.Claim(f.grant.Client, nil)
		defer turn.Release()
		if err := b.mem.whileWaiting(ctx, func(ctx context.Context) { turn.Grow(ctx, 1, fair.NeverEvict) }); err != nil {
			return err
		}
	}
	starts, channels, err := parseFollowList(b.data, bucket)
	if err != nil {
		// err is formatted with %v and not wrapped. Otherwise a bad name or offset in the list
		// would get its own error code, instead of the code for an invalid list.
		return fmt.Errorf(`%w: %v; the body is {"streams":[{"stream_id":"a","offset":"-1"}]}`, errFollowList, err)
	}
	f.list, err = f.h.server.List(&f.client, starts, channels...)
	return err
}

// admit counts the streams that the request follows against two limits: the client's own, from the
// access policy, and the server's. It returns an error if either is exceeded.
func (f *followRequest) admit(ctx context.Context, size follow.Size) error {
	if f.grant.Follow != nil {
		if err := f.grant.Follow(size.Streams); err != nil {
			return err
		}
	}
	if n := size.Slots(); n > 0 && !f.slot.take(ctx, n) {
		return fmt.Errorf("%w: --max-waiters allows %d requests for many streams on this server, and this one counts as %d",
			feed.ErrTooManyWaiters, f.h.slots.Size(), n)
	}
	return nil
}

// shrink implements follow.Client.Shrink.
func (f *followRequest) shrink(size follow.Size) {
	if f.grant.Follow != nil {
		_ = f.grant.Follow(size.Streams) // reducing the number never fails
	}
	f.slot.claim.Shrink(int64(size.Slots()))
}

// send sends the SSE events. It returns after the last one.
func (f *followRequest) send(ctx context.Context, to eventWire, prefix string) {
	f.client.Send = func(p []byte) error { return sendInSteps(to, p, f.markProgress) }
	f.client.Begin = func(p []byte) error { return beginInSteps(to, p, f.markProgress) }
	f.client.Load, f.client.Advance, f.client.Reserve = f.load, f.advance, f.reserve
	_, compressed := to.(*zipWire)
	f.client.ReserveBuffer = func(size int) (func(), bool) { return f.tryReserve(ctx, writeMemory(size, compressed)) }
	if f.list == nil {
		f.h.server.Prefix(ctx, &f.client, prefix, f.attributes)
		return
	}
	if f.grant.Notify != nil {
		defer f.grant.Notify(f.list.Recheck)()
	}
	f.list.Run(ctx, f.trackUnsent(&f.refusals))
}

// trackUnsent registers the reservation of data that is waiting to be sent, which makes it
// evictable. The returned function releases it.
func (f *followRequest) trackUnsent(mem *reservation) (release func()) {
	f.mu.Lock()
	defer f.mu.Unlock()
	mem.markProgress(f)
	f.unsent = append(f.unsent, mem)
	return func() {
		f.mu.Lock()
		f.unsent = slices.DeleteFunc(f.unsent, func(other *reservation) bool { return other == mem })
		f.mu.Unlock()
		mem.release()
	}
}

// markProgress records progress on all of the request's reservations, including those of queued
// pages. It need not report an eviction, because slot.Evict keeps interrupting the request until it
// ends.
func (f *followRequest) markProgress() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, mem := range f.unsent {
		mem.markProgress(f)
	}
	return nil
}

// Interrupt implements interrupter. It is called when other requests need this request's memory,
// and ends the request.
func (f *followRequest) Interrupt() { f.slot.Evict() }

// reserve implements follow.Client.Reserve.
func (f *followRequest) reserve(ctx context.Context, bytes int64) (func(), error) {
	mem := reservation{memory: f.h.responses, client: f.grant.Client, isLarge: bytes > smallBody}
	if err := mem.growTo(ctx, bytes); err != nil {
		mem.release()
		return nil, err
	}
	return f.trackUnsent(&mem), nil
}

// tryReserve is reserve without a wait.
func (f *followRequest) tryReserve(ctx context.Context, bytes int64) (release func(), ok bool) {
	mem := reservation{memory: f.h.responses, client: f.grant.Client, isLarge: bytes > smallBody}
	if !mem.tryGrowTo(ctx, bytes) {
		mem.release()
		return nil, false
	}
	return f.trackUnsent(&mem), true
}

// load implements follow.Client.Load.
func (f *followRequest) load(ctx context.Context, page *store.Page) ([]byte, func(), error) {
	mem, err := f.reservePage(ctx, page)
	if err == nil {
		err = loadFirst(ctx, page, &mem)
	}
	if err != nil {
		return nil, nil, err
	}
	if page.Len() > store.PieceBytes && encodesInPieces(page, 0) && !page.Last() {
		return nil, f.trackUnsent(&mem), nil
	}
	parts, err := readWhole(ctx, page)
	if err != nil {
		mem.release()
		return nil, nil, err
	}
	return bytes.Join(parts, nil), f.trackUnsent(&mem), nil
}

// reservePage waits up to pageWait for the memory of a page, unless the whole process is short of
// it.
func (f *followRequest) reservePage(ctx context.Context, page *store.Page) (reservation, error) {
	pages := f.h.pages
	for began := time.Now(); ; {
		mem, err := pages.reserve(ctx, f.grant.Client, page, pages.eventMemory(page, 0))
		if err == nil || err == errLowMemory || time.Since(began) >= pageWait {
			return mem, err
		}
		select {
		case <-time.After(pageRetry):
		case <-ctx.Done():
			return mem, ctx.Err()
		}
	}
}

// advance implements follow.Client.Advance. The next write makes the request evictable again.
func (f *followRequest) advance(ctx context.Context, page *store.Page) error {
	f.mu.Lock()
	for _, mem := range f.unsent {
		mem.endTransfer()
	}
	f.mu.Unlock()
	return page.Advance(ctx)
}

// parseFollowList parses the JSON list of streams to follow. It decodes one entry at a time, so
// that it can refuse a list that is too long before the whole list is decoded into memory.
func parseFollowList(body []byte, bucket string) (starts []follow.Start, channels []follow.ChannelStart, err error) {
	d := json.NewDecoder(bytes.NewReader(body))
	d.DisallowUnknownFields()
	if err := expect(d, "streams", json.Delim('{'), "streams", json.Delim('[')); err != nil {
		return nil, nil, err
	}
	seen := make(map[awareness.Key]bool)
	for d.More() {
		key, q, err := decodeStart(d, bucket)
		switch {
		case err != nil:
			return nil, nil, fmt.Errorf("stream %d: %w", len(seen), err)
		case seen[key]:
			return nil, nil, fmt.Errorf("%.200q is given twice", key.Stream.Path())
		case len(seen) == follow.MaxStreams:
			return nil, nil, fmt.Errorf("a request follows at most %d streams", follow.MaxStreams)
		case key.Channel == "":
			starts = append(starts, follow.Start{Name: key.Stream, From: q.from, Now: q.now, Earliest: q.earliest()})
		default:
			channels = append(channels, follow.ChannelStart{Key: key, From: q.channelStart()})
		}
		seen[key] = true
	}
	if err := expect(d, "streams", json.Delim(']'), json.Delim('}'), nil); err != nil {
		return nil, nil, err
	}
	if len(seen) == 0 {
		return nil, nil, errors.New("it is empty")
	}
	return starts, channels, nil
}

// uniqueString is the type of a string field whose key may occur only once in its JSON object.
// Decoding fails if the key is repeated. With a plain string, encoding/json would silently keep the
// last value.
type uniqueString struct {
	text string
	seen bool
}

// UnmarshalJSON implements json.Unmarshaler. A JSON null leaves m.text unchanged.
func (m *uniqueString) UnmarshalJSON(text []byte) error {
	if m.seen {
		return errors.New("a member is given twice")
	}
	m.seen = true
	return json.Unmarshal(text, &m.text)
}

// decodeStart decodes one entry of a list. The key has no channel if the entry is for the stream
// itself. q holds the offset.
func decodeStart(d *json.Decoder, bucket string) (key awareness.Key, q query, err error) {
	var wanted struct {
		Stream  uniqueString `json:"stream_id"`
		Channel uniqueString `json:"awareness"`
		Offset  uniqueString `json:"offset"`
	}
	wanted.Offset.text = "-1"
	if err := d.Decode(&wanted); err != nil {
		return key, q, fmt.Errorf("%.200s", err)
	}
	if key.Stream, err = stream.MakeName(bucket, wanted.Stream.text); err != nil {
		return key, q, err
	}
	key.Channel = wanted.Channel.text
	if wanted.Channel.seen {
		if err := awareness.CheckName(key.Channel); err != nil {
			return key, q, err
		}
		if !wanted.Offset.seen {
			wanted.Offset.text = "now"
		}
	}
	err = q.setOffset(wanted.Offset.text)
	return key, q, err
}
