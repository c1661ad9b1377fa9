package httpapi

import (
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strconv"
	"strings"

	"ursula/core/store"
	"ursula/core/store/configured"
	"ursula/core/store/namespace"
	"ursula/core/stream"
)

// This file recognises the requests of the official Yjs provider. Package configured implements the
// bucket setting "yjs".

const (
	snapshotSentinel = "snapshot"  // the offset that redirects to the newest snapshot
	snapshotSuffix   = "_snapshot" // follows the offset of a snapshot
)

// asksForSnapshot reports whether the offset in a read's URL is snapshotSentinel or ends with
// snapshotSuffix.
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
			return store.ErrSnapshotNotFound
		}
		err := h.readSnapshot(w, r, t)
		if errors.Is(err, stream.ErrBeyondTail) || errors.Is(err, stream.ErrTrimmed) {
			return store.ErrSnapshotNotFound
		}
		return err
	})
}

// discover redirects to the newest snapshot, or to the start of the stream if it has none. The
// Location consists only of a query, so that the client keeps its path even behind a proxy.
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

// errNeedsYjs has status 422, because the provider's error then includes the response's body. After
// 400 it does not, and the provider takes 403 and 409 for conflicts of its producer.
var errNeedsYjs = errors.New("this Producer-Id is that of the official Yjs provider, which needs a bucket with the setting yjs: " +
	"run ursula ctl bucket set BUCKET yjs=true. If you are not that provider, choose an ID that is not the stream's name and a number")

// targetsDocument reports whether an append needs appendToDocument. In a bucket without the setting
// "yjs", it refuses the provider, whose edits would be dropped as duplicates, and whose departure
// would close the document.
func (a *appender) targetsDocument(r *http.Request, c *stream.Command) (bool, error) {
	if !mayTargetDocument(r, c) {
		return false, nil
	}
	yjs, err := a.settings.HasDocuments(r.Context(), c.Name)
	if err == nil && !yjs && isFromProvider(c) {
		err = errNeedsYjs
	}
	return yjs, err
}

// mayTargetDocument reports whether an append needs appendToDocument if its bucket has the setting
// "yjs".
func mayTargetDocument(r *http.Request, c *stream.Command) bool {
	if c.Producer.ID == "" || !c.Close && !isProviderID(c.Name, c.Producer.ID) {
		return false
	}
	contentType := r.Header.Get("Content-Type")
	// A close without data needs no Content-Type.
	return contentType == "" || namespace.IsDocument(contentType)
}

// isFromProvider reports whether an append is the provider's, in a bucket that may hold any data.
// The provider's requests before its first write look like those of other clients.
//
// Other producers may have an id of the same form, so the number must also fit into 32 bits, and
// the data must be whole updates. A close is the provider's only as the producer's first write.
// Later ones follow a refused append, and so fail for their sequence number.
func isFromProvider(c *stream.Command) bool {
	id := c.Producer.ID
	if _, err := strconv.ParseUint(id[strings.LastIndexByte(id, '-')+1:], 10, 32); err != nil || !isProviderID(c.Name, id) {
		return false
	}
	if len(c.Data) == 0 {
		return c.Producer.Seq == 0
	}
	return !configured.IsUnframed(c.Data)
}

// isProviderID reports whether a producer id has the Yjs provider's form "{document}-{number}",
// where {document} is a suffix of the stream's path, and {number} is a random 32-bit integer.
//
// Applications use similar ids with a small counter, so a short number matches only under the
// provider's own path, docs/{document}. A long number matches under any path, because a proxy may
// rewrite the path, and deduplicating the provider's appends would lose edits.
func isProviderID(name stream.Name, id string) bool {
	withHyphen := strings.TrimRight(id, "0123456789")
	document, found := strings.CutSuffix(withHyphen, "-")
	if !found || withHyphen == id {
		return false
	}
	if len(id)-len(withHyphen) <= maxCounterDigits {
		name, document = "/"+name, "docs/"+document // in a short URL, docs may be the bucket
	}
	if strings.ContainsFunc(document, func(c rune) bool { return c == '%' || c >= 0x80 }) {
		if decoded, err := url.PathUnescape(fromLatin1(document)); err == nil && hasPathSuffix(name, decoded) {
			return true
		}
	}
	return hasPathSuffix(name, document)
}

// maxCounterDigits is the length up to which a number looks like a counter. Only one in four
// million random 32-bit numbers is that short.
const maxCounterDigits = 3

// hasPathSuffix reports whether name ends with the given path segments. It ignores spaces, because
// JavaScript's fetch trims them from headers and URLs.
func hasPathSuffix(name stream.Name, segments string) bool {
	before, found := strings.CutSuffix(strings.ReplaceAll(string(name), " ", ""), strings.ReplaceAll(segments, " ", ""))
	return found && strings.HasSuffix(before, "/")
}

// fromLatin1 converts a header value to UTF-8 from Latin-1, the encoding that JavaScript's fetch
// uses.
func fromLatin1(value string) string {
	text := make([]rune, len(value))
	for i := range text {
		text[i] = rune(value[i])
	}
	return string(text)
}

// appendToDocument is configured.Writes.AppendToDocument. It tells the client that Stream-Closed
// was ignored.
func (a *appender) appendToDocument(w http.ResponseWriter, r *http.Request, c *stream.Command) (stream.Result, error) {
	result, isDocument, err := a.settings.AppendToDocument(r.Context(), c, isProviderID(c.Name, c.Producer.ID))
	// compareAndAppend may call again.
	if isDocument && c.Close && !strings.Contains(w.Header().Get(hIgnored), hStreamClosed) {
		w.Header()[hIgnored] = []string{strings.Join(append(w.Header()[hIgnored], hStreamClosed), ", ")}
	}
	return result, err
}
