package streamcopy

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"mime"
	"net/http"
	"strconv"
	"strings"
	"time"

	"ursula/core/client"
	"ursula/core/stream"
)

// head is a stream as one HEAD describes it. Positions count stored bytes. They are known on Ursula
// only, and 0 elsewhere.
type head struct {
	client.Info
	of          *endpoint
	extended    bool   // the server has attributes, and shows what it retains
	ursula      bool   // the server is extended and has Ursula's offsets
	conditional bool   // ursula is set and Ursula's ETags are present; a proxy may remove them
	migrated    bool   // the offsets have the form of release 0.1
	incarnation uint64 // changes when the stream is recreated, restored or renewed

	// firstAt and snapshotAt are the offsets of the first retained byte, and of the snapshot if
	// there is one.
	firstAt, snapshotAt   client.Offset
	first, snapshot, tail int64
	snapshotDigest        string

	folded      bool          // a read from the beginning returns a fold
	compactedAt client.Offset // offset where the fold ends
	compacted   int64
}

func newHead(of *endpoint, info client.Info) head {
	first := client.Offset(info.Header.Get("Stream-Retained-Offset"))
	h := head{Info: info, of: of, extended: first != "", firstAt: client.Start}
	h.snapshotAt, h.snapshotDigest = client.Offset(info.Header.Get("Stream-Snapshot-Offset")), info.Header.Get("Stream-Snapshot-Digest")
	h.compactedAt = client.Offset(info.Header.Get("Stream-Compacted-Offset"))
	h.folded = h.compactedAt != ""
	tail, err := stream.ParseOffset(string(info.Next))
	if first == "" || err != nil {
		return h
	}
	h.ursula, h.firstAt, h.incarnation = true, first, tail.Incarnation
	if tag := strings.Split(strings.Trim(info.ETag(), `"`), ":"); len(tag) >= 3 { // stream.Version.Tag
		if incarnation, err := strconv.ParseUint(tag[0], 10, 64); err == nil {
			h.conditional, h.incarnation, h.migrated = true, incarnation, tail.Position == 0 && tag[2] != "0"
		}
	}
	h.first, h.snapshot, h.tail = h.position(first), h.position(h.snapshotAt), h.position(info.Next)
	h.compacted = h.position(h.compactedAt)
	return h
}

// refresh sends another HEAD, and fails unless the stream is still the same incarnation. What was
// read in between is then its too.
func (h head) refresh(ctx context.Context) (head, error) {
	now, err := h.of.inspect(ctx)
	if err == nil && now.incarnation != h.incarnation {
		err = errChanged
	}
	return now, err
}

// confirm fails unless the stream now shows a change that it has accepted.
func (h head) confirm(ctx context.Context, change unconfirmed, shows func(head) bool) error {
	now, err := h.refresh(ctx)
	if err == nil && !shows(now) {
		return change
	}
	return err
}

// creationTime returns when the stream was created, in Unix milliseconds, or 0 if its server does
// not tell. Offsets alone do not identify a stream, because two servers that began empty hand out
// the same ones.
func (h head) creationTime(ctx context.Context) (int64, error) {
	list, err := h.of.listing()
	if err != nil {
		return 0, nil // no server lists this path
	}
	entry, found, err := list.bucket.Lookup(ctx, decode(list.prefix))
	switch {
	case isTemporary(err) && h.ursula:
		return 0, err
	case err != nil:
		return 0, nil // the server has no listings, or denies this one
	case !found || !h.mayHave(entry.Next):
		return 0, errChanged
	}
	return entry.CreatedMS, nil
}

func (h head) parse(at client.Offset) stream.Offset {
	o, _ := stream.ParseOffset(string(at)) // no offset is position 0
	if legacy, ok := o.AsLegacy(); ok && (h.migrated || h.incarnation >= stream.MigratedFloor && o.Migrated()) {
		return legacy
	}
	return o
}

func (h head) position(at client.Offset) int64 { return int64(h.parse(at).Position) }

// mayHave reports whether an offset may be a recent tail of this stream.
func (h head) mayHave(tail client.Offset) bool {
	return tail == h.Next || h.parse(tail).Incarnation == h.parse(h.Next).Incarnation
}

// offsetAt returns the offset of a retained position in a stream on Ursula.
func (h head) offsetAt(ctx context.Context, position int64) (client.Offset, error) {
	if o := h.parse(h.Next); o.Incarnation == h.parse(h.firstAt).Incarnation || position == h.tail {
		o.Position = uint64(position)
		return client.Offset(o.String()), nil
	}
	at := h.firstAt // only the server knows where the offsets of a fork or a restored stream change
	for h.position(at) < position {
		page, err := h.of.readWritten(ctx, at, min(position-h.position(at), pageBytes))
		if err != nil || page.Next == at {
			return "", cmp.Or(err, errChanged)
		}
		at = page.Next
	}
	if h.position(at) != position {
		return "", fmt.Errorf("%w: %s has no offset after %d bytes", client.ErrProtocol, h.of.URL(), position)
	}
	return at, nil
}

// fingerprint differs between streams of one name, as far as their server shows that.
func (h head) fingerprint() string {
	return fmt.Sprint(h.incarnation, " ", h.ContentType, " ", h.expiry())
}

// history identifies everything that HEAD shows of a stream, except for appends and the closure.
func (h head) history() string {
	return fmt.Sprint(h.fingerprint(), " ", h.firstAt, " ", h.snapshotAt, " ", h.snapshotDigest)
}

// version changes with everything that HEAD shows of a stream.
func (h head) version() string { return fmt.Sprint(h.history(), " ", h.Next, " ", h.Closed) }

// historyInfo is what HEAD shows of a stream's earlier data. Appends do not change it.
type historyInfo struct {
	identity, created string
	first, snapshot   int64
	snapshotDigest    string
	needsFold         bool
}

func (h head) historyInfo() historyInfo {
	return historyInfo{h.Identity, h.Header.Get("Stream-Created-At"), h.first, h.snapshot, h.snapshotDigest, h.needsFold()}
}

// isEmpty reports whether the stream is known never to have had data.
func (h head) isEmpty() bool { return h.conditional && !h.migrated && h.tail == 0 }

// needsSnapshot reports whether the server refuses a read from the beginning, because a snapshot
// replaces trimmed data.
func (h head) needsSnapshot() bool { return h.first > 0 && h.snapshotAt != "" }

// needsFold reports whether the stream may have rows that are only in its fold.
func (h head) needsFold() bool { return h.first > 0 && h.folded }

// hasOverhead reports whether the stream's positions may count more than its content: marks, and
// offsets that writers have set.
func (h head) hasOverhead() bool { return h.ursula && client.IsJSON(h.ContentType) }

// firstPoint returns the first retained byte, with a position that is the stored one.
func (h head) firstPoint() point { return point{h.firstAt, h.first, h.first} }

func (h head) mediaType() string {
	kind, _, _ := mime.ParseMediaType(cmp.Or(h.ContentType, stream.DefaultContentType))
	return kind
}

const never = "never"

// expiry formats when a stream expires, in the same way for all servers.
func (h head) expiry() string {
	if at, err := time.Parse(time.RFC3339, h.ExpiresAt); err == nil {
		return "at " + at.UTC().Truncate(time.Millisecond).Format(time.RFC3339Nano)
	}
	if h.TTL != "" {
		return h.TTL + " s after its last use"
	}
	return never
}

// overdueAfter allows for a stream that expires while its HEAD is being answered.
const overdueAfter = 2 * time.Second

// overdue reports whether Ursula serves the stream although, by the server's own clock, its fixed
// expiry has passed. A node in a drill does that. A copy with the same expiry would be gone at
// once.
func (h head) overdue() bool {
	at, err := time.Parse(time.RFC3339, h.ExpiresAt)
	now, dateErr := http.ParseTime(h.Header.Get("Date"))
	return h.ursula && err == nil && dateErr == nil && now.Sub(at) >= overdueAfter
}

// createOptions returns the options for an empty stream with the same identity, content type and
// expiry, unless that is overdue.
func (h head) createOptions() (o client.CreateOptions, err error) {
	o.Identity, o.ContentType = h.Identity, h.ContentType
	if h.ExpiresAt != "" && !h.overdue() {
		o.ExpiresAt, err = time.Parse(time.RFC3339, h.ExpiresAt)
		return o, err
	}
	seconds, err := strconv.ParseInt(cmp.Or(h.TTL, "0"), 10, 64)
	o.TTL = time.Duration(seconds) * time.Second
	if err == nil && o.TTL/time.Second != time.Duration(seconds) {
		err = errors.New("the TTL is too long")
	}
	return o, err
}
