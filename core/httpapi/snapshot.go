package httpapi

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"net/http"

	"ursula/core/httpapi/access"
	"ursula/core/store"
	"ursula/core/stream"
)

const (
	hSnapshotOffset = "Stream-Snapshot-Offset"
	hSnapshotDigest = "Stream-Snapshot-Digest"
	hSnapshotMatch  = "Stream-Snapshot-Match"
)

var (
	errSnapshotDigest = errors.New("the snapshot does not have the digest that came with it")
	errNeededSnapshot = errors.New("the newest snapshot cannot be deleted: publish another one")
)

// snapshotHandler publishes and reads stream snapshots.
type snapshotHandler struct {
	auth    authorizer
	writer  store.Writer
	present store.Reader
	locator *locator
	bodies  *bodyPool
	pages   *pageWriter
	public  publicURL

	cachings *cachings
}

func (h *snapshotHandler) serve(w http.ResponseWriter, r *http.Request, t target) error {
	switch r.Method {
	case http.MethodGet, http.MethodHead:
		return h.auth.grantedRead(w, r, &t, func(w http.ResponseWriter) error { return h.readSnapshot(w, r, t) })
	case http.MethodPut:
		return h.auth.granted(r, access.Append, &t, func() error { return h.publish(w, r, t) })
	case http.MethodDelete:
		return h.auth.granted(r, access.Append, &t, func() error { return h.deleteSnapshot(r, t) })
	}
	return notAllowed(w, "GET, HEAD, PUT, DELETE, OPTIONS")
}

// publish serves PUT of a snapshot.
func (h *snapshotHandler) publish(w http.ResponseWriter, r *http.Request, t target) error {
	contentType, err := parseContentType(r.Header)
	if err != nil {
		return err
	}
	match, found := header(r.Header, hSnapshotMatch)
	if found && match == "" {
		return fmt.Errorf("%w: Stream-Snapshot-Match is empty", errHeader)
	}
	info, at, err := h.locator.position(r, t)
	if err != nil {
		return err
	}
	if at > info.Tail { // other bytes than the client has seen may reach it during the upload
		return stream.ErrSnapshotAhead
	}
	b := h.bodies.newBody(t.client)
	if err := b.read(r, h.bodies.maxBody); err != nil {
		b.release(true)
		return err
	}
	p := &stream.Published{At: at, ContentType: cmp.Or(contentType, stream.DefaultContentType), Size: uint64(len(b.data))}
	p.Digest = snapshotDigest(p.ContentType, b.data)
	if sent, found := header(r.Header, hSnapshotDigest); found && sent != p.Digest {
		b.release(true)
		return errSnapshotDigest
	}
	result, err := h.writer.Change(r.Context(), &stream.Command{
		Op: stream.OpPublish, Name: t.name, ID: info.ID, Data: b.data, Snapshot: p, Replaces: match,
	})
	b.release(err == nil)
	if err != nil {
		explainTrimmed(w.Header(), err, result.Next)
		return err
	}
	info.Snapshot = p
	setSnapshot(w.Header(), &info)
	setOffset(w.Header(), result.Next)
	describeRetained(w.Header(), &info)
	w.WriteHeader(http.StatusNoContent)
	return nil
}

// snapshotDigest returns the SHA-256 hash of contentType + "\n" + content, in hexadecimal digits.
func snapshotDigest(contentType string, content []byte) string {
	sum := sha256.New()
	sum.Write([]byte(contentType + "\n"))
	sum.Write(content)
	return hex.EncodeToString(sum.Sum(nil))
}

// readSnapshot serves the stream snapshot at the offset or record number in the URL. If the URL has
// neither, it redirects to the newest snapshot.
func (h *snapshotHandler) readSnapshot(w http.ResponseWriter, r *http.Request, t target) error {
	if t.at == "" && !r.URL.Query().Has("record") {
		return h.redirect(w, r, t)
	}
	info, err := h.snapshotAt(r, t)
	if err != nil {
		return err
	}
	page, err := store.ReadSnapshot(r.Context(), h.present, &info)
	if err != nil {
		return err
	}
	defer page.Release()
	mem, err := h.pages.load(r.Context(), t.client, page, h.pages.bodyMemory(r, page, false))
	if err != nil {
		return err
	}
	defer mem.release()
	head := w.Header()
	head["Cache-Control"] = noStore
	setSnapshot(head, &info)
	setOffset(head, info.At(info.Snapshot.At))
	describeRetained(head, &info)
	head[hStreamUpToDate] = boolean(info.Snapshot.At == info.Tail)
	h.pages.writePage(w, r, page, &mem, false)
	return nil
}

// snapshotAt returns the stream's state if it has a snapshot at the offset in the URL. For any
// other offset, including one of a deleted stream of the same name, it returns
// store.ErrSnapshotNotFound.
func (h *snapshotHandler) snapshotAt(r *http.Request, t target) (info stream.Info, err error) {
	info, at, err := h.locator.position(r, t)
	if errors.Is(err, stream.ErrForeignOffset) || err == nil && (info.Snapshot == nil || info.Snapshot.At != at) {
		err = store.ErrSnapshotNotFound
	}
	return info, err
}

func (h *snapshotHandler) redirect(w http.ResponseWriter, r *http.Request, t target) error {
	info, err := h.present.Head(r.Context(), t.name)
	switch {
	case err != nil:
		return err
	case info.Snapshot == nil:
		return store.ErrSnapshotNotFound
	}
	head := w.Header()
	head["Cache-Control"] = noStore
	setSnapshot(head, &info)
	describeRetained(head, &info)
	head["Location"] = []string{h.public.base(r) + t.subresource(partSnapshot, info.At(info.Snapshot.At).String(), r.URL.RawQuery)}
	w.WriteHeader(http.StatusTemporaryRedirect)
	return nil
}

// deleteSnapshot serves DELETE of a stream snapshot, and always fails. The newest snapshot must
// stay, because new clients start from it. Older snapshots are not kept, so there is no other one
// to delete.
func (h *snapshotHandler) deleteSnapshot(r *http.Request, t target) error {
	if _, err := h.snapshotAt(r, t); err != nil {
		return err
	}
	return errNeededSnapshot
}

func setSnapshot(head http.Header, info *stream.Info) {
	if info.Snapshot != nil {
		head[hSnapshotOffset] = []string{info.At(info.Snapshot.At).String()}
		head[hSnapshotDigest] = []string{info.Snapshot.Digest}
	}
}
