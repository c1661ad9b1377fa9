package httpapi

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strings"

	"ursula/core/store"
	"ursula/core/store/namespace"
	"ursula/core/stream"
)

// This file has what the official Yjs provider needs beyond PROTOCOL.md, except awareness.

const (
	snapshotSentinel = "snapshot"  // the offset that redirects to the newest snapshot
	snapshotSuffix   = "_snapshot" // follows the offset of a snapshot
)

// asksForSnapshot reports whether the offset in a read's URL is snapshotSentinel or ends with snapshotSuffix.
func asksForSnapshot(u *url.URL) bool {
	if !strings.Contains(u.RawQuery, snapshotSentinel) {
		return false
	}
	offset := u.Query().Get("offset")
	return offset == snapshotSentinel || strings.HasSuffix(offset, snapshotSuffix)
}

// serveByOffset serves a GET of a stream for which asksForSnapshot holds.
func (h *snapshotHandler) serveByOffset(w http.ResponseWriter, r *http.Request, t target) error {
	return h.auth.grantedRead(w, r, &t, func(w http.ResponseWriter) error {
		query := r.URL.Query()
		offset := query.Get("offset")
		if offset == snapshotSentinel {
			return h.discover(w, r, t, query)
		}
		for _, known := range knownParameters {
			if name := known.name; query.Has(name) && name != "offset" && (name != "live" || isLive(query)) {
				return fmt.Errorf("%w: %s does not apply to a snapshot; read on at its Stream-Next-Offset", errParameter, name)
			}
		}
		t.at = strings.TrimSuffix(offset, snapshotSuffix)
		if _, err := stream.ParseOffset(t.at); err != nil {
			return errNoSnapshot
		}
		err := h.readSnapshot(w, r, t)
		if errors.Is(err, stream.ErrBeyondTail) || errors.Is(err, stream.ErrTrimmed) {
			return errNoSnapshot
		}
		return err
	})
}

// discover redirects to the newest snapshot, or to the start of a stream that has none. The Location is only a query, so that
// the client stays at the path that it used, also behind a proxy.
func (h *snapshotHandler) discover(w http.ResponseWriter, r *http.Request, t target, query url.Values) error {
	info, err := h.present.Head(r.Context(), t.name)
	if err != nil {
		return err
	}
	query.Set("offset", "-1")
	if info.Snapshot != nil {
		query.Set("offset", info.At(info.Snapshot.At).String()+snapshotSuffix)
	}
	head := w.Header()
	head["Cache-Control"] = h.cachings.private.first
	if tokenQuery(r) != "" {
		head["Cache-Control"] = noStore
	}
	vary(head, byAuthorization)
	head["Location"] = []string{"?" + query.Encode()}
	w.WriteHeader(http.StatusTemporaryRedirect)
	return nil
}

// needsYjsRules reports whether the setting yjs would change a page: it may end inside an update, or lack earlier content.
func needsYjsRules(page *store.Page, r store.ReadRequest) bool {
	return namespace.IsDocument(page.Info.ContentType) && (page.Next < page.Info.Tail || r.Earliest && (page.From > 0 || isSeeded(&page.Info)))
}

// isSeeded reports whether a document has a snapshot before its first update, whose content is therefore in no update.
func isSeeded(info *stream.Info) bool { return info.Snapshot != nil && info.Snapshot.At == 0 }

var errSnapshotChanges = fmt.Errorf("%w: the document's snapshot keeps changing", store.ErrUnavailable)

// readDocument corrects the result of a read in a bucket with the setting yjs. The provider decodes each response alone, so a
// page ends between two appends. It handles no trim, so it gets the snapshot in place of trimmed updates. The returned page may
// come with an error.
func (c configuredReader) readDocument(ctx context.Context, name stream.Name, r store.ReadRequest, page *store.Page, err error) (*store.Page, error) {
	if err == nil && r.Earliest && page.From > 0 { // trimmed without a snapshot, before the bucket had the setting
		return page, stream.ErrTrimmed
	}
	if err == nil && r.Earliest && isSeeded(&page.Info) {
		page.Release()
		page, err = nil, errNoSnapshot
	}
	if isTrimmed(err) || errors.Is(err, errNoSnapshot) {
		failed := store.Restart(ctx, c.Reader, name, func(info *stream.Info) bool {
			switch {
			case info.Snapshot == nil || !namespace.IsDocument(info.ContentType):
				err = stream.ErrTrimmed
			case !r.Earliest && info.Check(r.From) != nil:
				err = stream.ErrForeignOffset
			default:
				if page, err = c.readWithSnapshot(ctx, info, r); isTrimmed(err) || errors.Is(err, errNoSnapshot) {
					err = errSnapshotChanges
				}
			}
			return err == errSnapshotChanges
		})
		err = cmp.Or(failed, err)
	}
	if err != nil {
		return nil, err
	}
	return page, page.EndBetweenAppends(ctx, r)
}

// readWithSnapshot returns the updates after a document's snapshot, preceded by the snapshot as one lib0 frame.
func (c configuredReader) readWithSnapshot(ctx context.Context, info *stream.Info, r store.ReadRequest) (*store.Page, error) {
	snapshot, err := snapshotPage(ctx, c.Reader, info)
	// An edge finds the previous snapshot in the object store until the next checkpoint. Lambda may refuse reads without a limit.
	if errors.Is(err, errNoSnapshot) || errors.Is(err, store.ErrElsewhere) {
		snapshot, err = snapshotPage(ctx, c.snapshots, info)
	}
	if err != nil {
		return nil, err
	}
	header := binary.AppendUvarint(nil, snapshot.Len())
	r.From, r.Earliest = info.At(info.Snapshot.At), false
	r.Max -= min(r.Max-1, uint64(len(header))+snapshot.Len())
	page, err := c.Reader.Read(ctx, info.Name, r)
	if err == nil && page.Info.ID != info.ID { // the offset of position 0, or of inherited bytes, also fits a recreated stream
		page.Release()
		err = errNoSnapshot
	}
	if err != nil {
		snapshot.Release()
		return nil, err
	}
	page.Info.Snapshot = info.Snapshot
	page.Prepend(header, snapshot)
	return page, nil
}

// mayBeToDocument reports whether the setting yjs would change an append (see appendToDocument).
func mayBeToDocument(r *http.Request, c *stream.Command) bool {
	if c.Producer.ID == "" || !c.Close && !isProviderID(c.Name, c.Producer.ID) {
		return false
	}
	contentType := r.Header.Get("Content-Type")
	return contentType == "" || namespace.IsDocument(contentType) // a close without data needs none
}

// isProviderID reports whether a producer's id is what the provider uses for a stream: the document's id, which ends the
// stream's path, a hyphen and a random number of 32 bits.
//
// Applications name their producers alike, but count them. So a short number is the provider's only at its own path,
// docs/{id}. A long one is enough anywhere, because a proxy may rewrite that path, and deduplication would lose edits.
func isProviderID(name stream.Name, id string) bool {
	withHyphen := strings.TrimRight(id, "0123456789")
	document, found := strings.CutSuffix(withHyphen, "-")
	if !found || withHyphen == id {
		return false
	}
	if len(id)-len(withHyphen) <= countedDigits {
		name, document = "/"+name, "docs/"+document // in a short URL, docs may be the bucket
	}
	if strings.ContainsFunc(document, func(c rune) bool { return c == '%' || c >= 0x80 }) {
		if decoded, err := url.PathUnescape(fromLatin1(document)); err == nil && endsPath(name, decoded) {
			return true
		}
	}
	return endsPath(name, document)
}

// countedDigits is the length of a number that only one in four million editors draws.
const countedDigits = 3

// endsPath ignores spaces, because fetch strips them from the ends of a header and of a URL.
func endsPath(name stream.Name, segments string) bool {
	before, found := strings.CutSuffix(strings.ReplaceAll(string(name), " ", ""), strings.ReplaceAll(segments, " ", ""))
	return found && strings.HasSuffix(before, "/")
}

// fromLatin1 decodes a header value that fetch has sent.
func fromLatin1(value string) string {
	text := make([]rune, len(value))
	for i := range text {
		text[i] = rune(value[i])
	}
	return string(text)
}

// appendToDocument appends for a producer in a bucket with the setting yjs. handled is false if the ordinary rules apply.
//
// The provider closes its producer when an editor leaves, which would close the document for all. After a reconnect it reuses
// its producer's id, epoch and sequence numbers, so new edits would be dropped as duplicates. They are not deduplicated instead:
// applying a Yjs update twice is harmless.
func (a *appender) appendToDocument(w http.ResponseWriter, r *http.Request, c *stream.Command) (result stream.Result, handled bool, err error) {
	if !mayBeToDocument(r, c) {
		return result, false, nil
	}
	if settings, err := a.bodies.settings.Find(r.Context(), c.Name); !settings.Yjs {
		return result, err != nil, err
	}
	update := *c
	if update.Close = false; isProviderID(c.Name, c.Producer.ID) {
		update.Producer, update.SeqSpan, update.Idempotent = stream.Producer{}, 0, true
	}
	if len(c.Data) > 0 {
		result, err = a.writer.Append(r.Context(), &update)
	} else {
		var info stream.Info
		if info, err = a.present.Head(r.Context(), c.Name); err == nil && !namespace.IsDocument(info.ContentType) {
			return result, false, nil
		}
		result = stream.Result{Next: info.At(info.Tail), Closed: info.Closed}
	}
	if result.Producer.ID == "" {
		result.Producer = c.Producer
	}
	if c.Close {
		w.Header()[hIgnored] = []string{strings.Join(append(w.Header()[hIgnored], hStreamClosed), ", ")}
	}
	return result, true, err
}
