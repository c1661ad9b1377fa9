package streamcopy

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"mime"
	"net/http"
	"strconv"
	"time"

	"ursula/core/client"
	"ursula/core/stream"
)

// pageBytes is the size of the pages that Ursula is asked for. Other servers choose theirs.
const pageBytes = 4 << 20

// hRetained is in every response of Ursula to a HEAD, and so shows that a server has its extensions.
const hRetained = "Stream-Retained-Offset"

// transfer copies one stream.
type transfer struct {
	Pair
	warn     func(format string, args ...any)
	progress func(bytes uint64)

	mirror   *mirror
	at       client.Offset // of the source: all before it is in the mirror
	closed   bool          // the source ends at at
	extended bool          // the destination has snapshots and attributes
	sliding  bool          // it has a TTL

	first, tail client.Offset // of an Ursula source, when the copy began
	joined      bool          // the boundaries of its appends are not kept
	settled     bool          // the destination has had the source's attributes
}

// head is Head, with the reason for a refusal other than that of a missing stream.
func head(ctx context.Context, s *client.Stream) (client.Info, error) {
	info, err := s.Head(ctx)
	if !errors.Is(err, client.ErrNotFound) {
		s.AddReason(ctx, err)
	}
	return info, err
}

func snapshotOffset(i client.Info) client.Offset {
	return client.Offset(i.Header.Get("Stream-Snapshot-Offset"))
}

// begin creates the destination, or checks the one that an earlier run has left.
func (t *transfer) begin(ctx context.Context) error {
	source, err := head(ctx, t.From)
	if refused, ok := errors.AsType[*client.Error](err); ok && refused.Status == http.StatusUnauthorized {
		return fmt.Errorf("%w (the source's token is in URSULA_SOURCE_TOKEN)", err)
	} else if err != nil {
		return err
	}
	target, err := head(ctx, t.To)
	if errors.Is(err, client.ErrNotFound) {
		target, err = t.create(ctx, source)
	}
	if err != nil {
		return err
	}
	if mediaType(source) != mediaType(target) {
		return fmt.Errorf("the destination exists with the content type %q, and the source has %q", target.ContentType, source.ContentType)
	}
	if want, got := expiry(source), expiry(target); want != got && want != never {
		return fmt.Errorf("the destination exists and expires %s, and the source %s", got, want)
	} else if want != got {
		t.warn("the source never expires, but the destination expires %s", got)
	}
	t.mirror, t.at = newMirror(t.To, target.ContentType), client.Start
	t.extended, t.sliding = target.Header.Get(hRetained) != "", target.TTL != ""
	t.first, t.tail = client.Offset(source.Header.Get(hRetained)), source.Next
	t.joined = t.mirror.json || t.first == "" || !t.extended
	if skipped, _ := t.position(t.first); skipped > 0 {
		t.trimmed(t.first)
	}
	return nil
}

func (t *transfer) create(ctx context.Context, source client.Info) (client.Info, error) {
	o := client.CreateOptions{ContentType: source.ContentType}
	seconds, err := strconv.ParseInt(cmp.Or(source.TTL, "0"), 10, 64)
	if o.TTL = time.Duration(seconds) * time.Second; err == nil && o.TTL/time.Second != time.Duration(seconds) {
		err = fmt.Errorf("%d s is too long", seconds)
	}
	if source.ExpiresAt != "" {
		o.TTL = 0
		o.ExpiresAt, err = time.Parse(time.RFC3339, source.ExpiresAt)
	}
	if err != nil {
		return client.Info{}, fmt.Errorf("the source's expiry: %w", err)
	}
	if _, _, err := t.To.Create(ctx, o); err != nil {
		return client.Info{}, err
	}
	return t.To.Head(ctx)
}

func mediaType(i client.Info) string {
	kind, _, _ := mime.ParseMediaType(cmp.Or(i.ContentType, stream.DefaultContentType))
	return kind
}

const never = "never"

// expiry spells when a stream expires, in the same way for all servers.
func expiry(i client.Info) string {
	if at, err := time.Parse(time.RFC3339, i.ExpiresAt); err == nil {
		return "at " + at.UTC().Truncate(time.Millisecond).Format(time.RFC3339Nano)
	}
	if i.TTL != "" {
		return i.TTL + " s after its last use"
	}
	return never
}

func (t *transfer) trimmed(first client.Offset) {
	t.at = first
	t.warn("the source is trimmed: the copy lacks everything before offset %s, and numbers its records from 0", first)
}

// position returns the number of stored bytes before an offset of an Ursula source.
func (t *transfer) position(at client.Offset) (_ uint64, known bool) {
	o, err := stream.ParseOffset(string(at))
	tail, _ := stream.ParseOffset(string(t.tail))
	if legacy, ok := o.AsLegacy(); ok && tail.Position == 0 && t.tail != t.first { // the stream has bytes, so it is a migrated one
		o = legacy
	}
	return o.Position, err == nil && t.first != ""
}

// distance returns the number of stored bytes from the source's first retained one to an offset.
func (t *transfer) distance(to client.Offset) (_ uint64, known bool) {
	from, _ := t.position(t.first)
	at, known := t.position(to)
	if !known || at < from {
		return 0, false
	}
	return at - from, true
}

// catchUp copies the source up to its tail.
func (t *transfer) catchUp(ctx context.Context) error {
	if t.mirror == nil {
		if err := t.begin(ctx); err != nil {
			return err
		}
	}
	if t.sliding { // the reads of the source renew its TTL
		t.mirror.atTail = false
	}
	defer func() { t.mirror.cuts = nil }()
	var held []byte // the beginning of an append that continues in the next page
	for page, err := range t.From.Pages(ctx, t.at) {
		if refused, ok := errors.AsType[*client.Error](err); ok && errors.Is(err, client.ErrGone) && t.at == client.Start && refused.Next != "" {
			t.trimmed(refused.Next)
			return t.catchUp(ctx)
		}
		if err == nil {
			held, err = t.write(ctx, append(held, page.Data...))
		}
		if err != nil {
			return err
		}
		t.at, t.closed = page.Next, page.Closed
	}
	return t.mirror.look(ctx)
}

// write copies whole appends, and returns the rest.
func (t *transfer) write(ctx context.Context, page []byte) (rest []byte, err error) {
	m := t.mirror
	data, err := content(page, m.json)
	if err == nil && !t.joined && len(data) > 0 && m.position+uint64(len(data)) > m.cuts.last() {
		err = t.learnCuts(ctx)
	}
	if err != nil {
		return nil, err
	}
	n := m.cuts.whole(m.position, len(data))
	defer t.progress(uint64(n))
	return data[n:], m.write(ctx, data[:n])
}

// recheck makes the next catchUp compare everything again, unless the source's offsets show whether it was recreated.
func (t *transfer) recheck() {
	if t.first == "" && t.mirror != nil {
		appended := t.mirror.appended
		t.mirror, t.at = newMirror(t.To, t.mirror.contentType), client.Start
		t.mirror.appended = appended
	}
}

// settle verifies the copy, and gives it the source's attributes, snapshot and closure.
func (t *transfer) settle(ctx context.Context) error {
	if err := t.mirror.verify(ctx); err != nil {
		return err
	}
	if t.first != "" {
		if err := errors.Join(t.copyAttributes(ctx), t.copySnapshot(ctx)); err != nil {
			return err
		}
	}
	if t.settled = true; t.closed {
		_, err := t.To.Close(ctx)
		return err
	}
	target, err := t.To.Head(ctx)
	if err == nil && target.Closed {
		if source, err := t.From.Head(ctx); err != nil || !source.Closed { // another run may have seen the closure first
			return cmp.Or(err, errors.New("the destination is closed, and the source is open"))
		}
	}
	return err
}

func (t *transfer) copyAttributes(ctx context.Context) error {
	want, err := t.From.Attributes(ctx)
	if err != nil {
		return err
	}
	if !t.extended {
		if !bytes.Equal(want, []byte("{}")) {
			t.warn("the attributes were not copied: the destination's server has none")
		}
		return nil
	}
	got, err := t.To.Attributes(ctx)
	if err != nil || bytes.Equal(got, want) {
		return err
	}
	if !t.settled && !bytes.Equal(got, []byte("{}")) {
		t.warn("the destination's attributes are replaced by the source's; they were %s", got)
	}
	return t.To.SetAttributes(ctx, want)
}

func (t *transfer) copySnapshot(ctx context.Context) error {
	snapshot, err := t.From.Snapshot(ctx)
	if refused, ok := errors.AsType[*client.Error](err); ok && refused.Code == "snapshot-not-found" {
		return nil
	} else if err != nil {
		return err
	}
	if !t.extended {
		t.warn("the snapshot was not copied: the destination's server has none")
		return nil
	}
	if snapshot.At > t.at { // it was published after the last read
		if cut, known := t.distance(snapshot.At); known && !t.mirror.json {
			t.mirror.cuts = cuts{cut}
		}
		if err := t.catchUp(ctx); err != nil {
			return err
		}
		if err := t.mirror.verify(ctx); err != nil {
			return err
		}
	}
	at, placed := t.translate(snapshot.At)
	if !placed {
		return errors.New("the data was copied, but not the snapshot: that takes Ursula's offsets at both ends")
	}
	snapshot.At = at
	if _, err := t.To.PublishSnapshot(ctx, snapshot, ""); err != nil {
		return fmt.Errorf("the data was copied, but not the snapshot (delete the destination to start again): %w", err)
	}
	return nil
}

// translate returns the destination's offset for one of the source. ok is false unless both count the same bytes.
func (t *transfer) translate(at client.Offset) (_ client.Offset, ok bool) {
	tail, err := stream.ParseOffset(string(t.mirror.verified))
	copied, known := t.distance(t.at)
	position, alsoKnown := t.distance(at)
	ok = err == nil && known && alsoKnown && copied == tail.Position && position <= copied
	tail.Position = position
	return client.Offset(tail.String()), ok
}
