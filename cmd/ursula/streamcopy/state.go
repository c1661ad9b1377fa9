package streamcopy

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"mime"
	"strconv"
	"strings"
	"time"

	"ursula/core/client"
	"ursula/core/stream"
)

// state is a stream as HEAD describes it. Positions count stored bytes. They are known on Ursula only, and 0 elsewhere.
type state struct {
	client.Info
	extended    bool   // the server has attributes, and shows what it retains. Release 0.2 does not
	ursula      bool   // it also has Ursula's offsets
	conditional bool   // and Ursula's ETags, which a proxy may remove
	migrated    bool   // the offsets have the form of release 0.1
	incarnation uint64 // changes when the stream is recreated or restored

	firstAt, snapshotAt   client.Offset // of the first retained byte, and of the snapshot if there is one
	first, snapshot, tail int64
	snapshotDigest        string

	folded      bool          // a read from the beginning returns a fold
	compactedAt client.Offset // where that ends
	compacted   int64
}

// inspect sends a HEAD.
func inspect(ctx context.Context, s *client.Stream) (state, error) {
	info, err := s.Head(ctx)
	if err != nil {
		if !errors.Is(err, client.ErrNotFound) && !isTemporary(err) {
			s.AddReason(ctx, err)
		}
		return state{}, err
	}
	if age := info.Header.Get("Age"); age != "" && age != "0" {
		return state{}, fmt.Errorf("head %s: the response is %s s old, so it confirms nothing", s.URL(), age)
	}
	return newState(info), nil
}

func newState(info client.Info) state {
	first := client.Offset(info.Header.Get("Stream-Retained-Offset"))
	st := state{Info: info, extended: first != "", firstAt: client.Start}
	st.snapshotAt, st.snapshotDigest = client.Offset(info.Header.Get("Stream-Snapshot-Offset")), info.Header.Get("Stream-Snapshot-Digest")
	st.compactedAt = client.Offset(info.Header.Get("Stream-Compacted-Offset"))
	st.folded = st.compactedAt != ""
	tail, err := stream.ParseOffset(string(info.Next))
	if first == "" || err != nil {
		return st
	}
	st.ursula, st.firstAt, st.incarnation = true, first, tail.Incarnation
	if tag := strings.Split(strings.Trim(info.ETag(), `"`), ":"); len(tag) >= 3 { // stream.Version.Tag
		if incarnation, err := strconv.ParseUint(tag[0], 10, 64); err == nil {
			st.conditional, st.incarnation, st.migrated = true, incarnation, tail.Position == 0 && tag[2] != "0"
		}
	}
	st.first, st.snapshot, st.tail = st.position(first), st.position(st.snapshotAt), st.position(info.Next)
	st.compacted = st.position(st.compactedAt)
	return st
}

func (s state) parse(at client.Offset) stream.Offset {
	o, _ := stream.ParseOffset(string(at)) // no offset is position 0
	if legacy, ok := o.AsLegacy(); ok && (s.migrated || s.incarnation >= stream.MigratedFloor && o.Migrated()) {
		return legacy
	}
	return o
}

func (s state) position(at client.Offset) int64 { return int64(s.parse(at).Position) }

// mayHave reports whether an offset may be a recent tail of this stream.
func (s state) mayHave(tail client.Offset) bool {
	return tail == s.Next || s.parse(tail).Incarnation == s.parse(s.Next).Incarnation
}

// offsetAt returns the offset of a retained position in a stream on Ursula.
func (s state) offsetAt(ctx context.Context, of *client.Stream, position int64) (client.Offset, error) {
	if o := s.parse(s.Next); o.Incarnation == s.parse(s.firstAt).Incarnation || position == s.tail {
		o.Position = uint64(position)
		return client.Offset(o.String()), nil
	}
	at := s.firstAt // only the server knows where the offsets of a fork or a restored stream change
	for s.position(at) < position {
		page, err := readWritten(ctx, of, at, min(position-s.position(at), pageBytes))
		if err != nil || page.Next == at {
			return "", cmp.Or(err, errChanged)
		}
		at = page.Next
	}
	if s.position(at) != position {
		return "", fmt.Errorf("%w: %s has no offset after %d bytes", client.ErrProtocol, of.URL(), position)
	}
	return at, nil
}

// fingerprint differs between streams of one name, as far as their server shows that.
func (s state) fingerprint() string {
	return fmt.Sprint(s.incarnation, " ", s.ContentType, " ", s.expiry())
}

// history identifies everything that HEAD shows of a stream, except for appends and the closure.
func (s state) history() string {
	return fmt.Sprint(s.fingerprint(), " ", s.firstAt, " ", s.snapshotAt, " ", s.snapshotDigest)
}

// version changes with everything that HEAD shows of a stream.
func (s state) version() string { return fmt.Sprint(s.history(), " ", s.Next, " ", s.Closed) }

// past is what HEAD shows of a stream's earlier data. Appends do not change it.
type past struct {
	identity, created string
	first, snapshot   int64
	snapshotDigest    string
	needsFold         bool
}

func (s state) past() past {
	return past{s.Identity, s.Header.Get("Stream-Created-At"), s.first, s.snapshot, s.snapshotDigest, s.needsFold()}
}

// isEmpty reports whether the stream is known never to have had data.
func (s state) isEmpty() bool { return s.conditional && !s.migrated && s.tail == 0 }

// needsSnapshot reports whether the server refuses a read from the beginning, because a snapshot replaces trimmed data.
func (s state) needsSnapshot() bool { return s.first > 0 && s.snapshotAt != "" }

// needsFold reports whether the stream may have rows that are only in its fold.
func (s state) needsFold() bool { return s.first > 0 && s.folded }

// uneven reports whether the stream's positions may count more than its content: marks, and offsets that writers have set.
func (s state) uneven() bool { return s.ursula && client.IsJSON(s.ContentType) }

// firstPoint returns the first retained byte, with a position that is the stored one.
func (s state) firstPoint() point { return point{s.firstAt, s.first, s.first} }

func (s state) mediaType() string {
	kind, _, _ := mime.ParseMediaType(cmp.Or(s.ContentType, stream.DefaultContentType))
	return kind
}

const never = "never"

// expiry spells when a stream expires, in the same way for all servers.
func (s state) expiry() string {
	if at, err := time.Parse(time.RFC3339, s.ExpiresAt); err == nil {
		return "at " + at.UTC().Truncate(time.Millisecond).Format(time.RFC3339Nano)
	}
	if s.TTL != "" {
		return s.TTL + " s after its last use"
	}
	return never
}

// createOptions returns the options for an empty stream with the same identity, content type and expiry.
func (s state) createOptions() (o client.CreateOptions, err error) {
	o.Identity, o.ContentType = s.Identity, s.ContentType
	if s.ExpiresAt != "" {
		o.ExpiresAt, err = time.Parse(time.RFC3339, s.ExpiresAt)
		return o, err
	}
	seconds, err := strconv.ParseInt(cmp.Or(s.TTL, "0"), 10, 64)
	if o.TTL = time.Duration(seconds) * time.Second; err == nil && o.TTL/time.Second != time.Duration(seconds) {
		err = errors.New("the TTL is too long")
	}
	return o, err
}
