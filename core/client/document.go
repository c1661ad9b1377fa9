package client

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"strings"
)

// Snapshot is an application's state after all messages before an offset.
type Snapshot struct {
	At          Offset
	ContentType string
	Data        []byte
	Digest      string // set by the server; PublishSnapshot ignores it
}

// Snapshot reads the stream's snapshot. Without one the error matches ErrNotFound, and has the code
// "snapshot-not-found".
func (s *Stream) Snapshot(ctx context.Context) (snapshot Snapshot, err error) {
	for { // the server's redirect would name its public URL, to which the token is not sent
		info, err := s.Head(ctx)
		if err != nil {
			return Snapshot{}, err
		}
		at := Offset(info.Header.Get(headerSnapshotOffset))
		if at == "" {
			return Snapshot{}, &Error{Op: "snapshot", URL: s.url.Redacted(), Status: http.StatusNotFound, Title: "the stream has no snapshot", Code: "snapshot-not-found"}
		}
		replaced := at != snapshot.At
		snapshot.At = at
		err = s.extension("snapshot", at).fetch(ctx, request{op: "snapshot"}, func(h http.Header, body []byte) error {
			snapshot = Snapshot{at, h.Get(headerContentType), body, h.Get(headerSnapshotDigest)}
			return nil
		})
		if !errors.Is(err, ErrNotFound) || !replaced {
			return snapshot, err
		}
	}
}

// PublishSnapshot sets the stream's snapshot, and returns its digest. If replaces is not empty, the
// current snapshot must have that digest. A newer snapshot, or another one at the same offset, is
// ErrConflict.
func (s *Stream) PublishSnapshot(ctx context.Context, snapshot Snapshot, replaces string) (digest string, err error) {
	return s.PublishSnapshotFrom(ctx, snapshot, replaces, opener(snapshot.Data))
}

// PublishSnapshotFrom is PublishSnapshot with open in place of snapshot.Data, as for CreateFrom.
func (s *Stream) PublishSnapshotFrom(
	ctx context.Context, snapshot Snapshot, replaces string, open func() io.Reader,
) (digest string, err error) {
	header := AppendOptions{ContentType: snapshot.ContentType}.header()
	if replaces != "" {
		header.Set("Stream-Snapshot-Match", replaces)
	}
	h, err := s.extension("snapshot", snapshot.At).putFrom(ctx, "publish", header, open)
	return h.Get(headerSnapshotDigest), err
}

// Trim deletes the data before an offset, which must not be after the snapshot.
func (s *Stream) Trim(ctx context.Context, before Offset) error {
	_, err := s.extension("retention", before).put(ctx, "trim", nil, nil)
	return err
}

// Attributes returns the stream's attributes, a JSON object with an optional title and metadata.
func (s *Stream) Attributes(ctx context.Context) (attributes json.RawMessage, err error) {
	r := request{op: "attributes", method: http.MethodGet, document: emptyOrWith("title", "metadata")}
	err = s.extension("attrs", "").doJSON(ctx, r, nil, &attributes)
	return attributes, err
}

// SetAttributes replaces the stream's attributes.
func (s *Stream) SetAttributes(ctx context.Context, attributes json.RawMessage) error {
	_, err := s.extension("attrs", "").put(ctx, "set attributes", http.Header{headerContentType: {"application/json"}}, attributes)
	return err
}

// OffsetAfter returns the offset after a record of a JSON stream. Records are numbered from 0.
func (s *Stream) OffsetAfter(ctx context.Context, record uint64) (after Offset, err error) {
	query := url.Values{"record": {strconv.FormatUint(record, 10)}, "max_records": {"1"}}
	err = s.fetch(ctx, request{op: "read", query: query}, func(h http.Header, _ []byte) error {
		after = nextOffset(h)
		return nil
	})
	return after, err
}

// builtInRoot is the path below which the streams of the bucket BuiltIn are.
const builtInRoot = "/v1/stream/"

// extension returns the client of one of the stream's extensions, at an offset unless that is
// empty.
func (s *Stream) extension(name string, at Offset) *Stream {
	part, u := *s, *s.url
	path := u.EscapedPath() + "/" + name
	if _, _, stream, inRoot := CutRoot(u.EscapedPath()); inRoot && !s.short {
		path = strings.TrimSuffix(u.EscapedPath(), stream) + "__ds/" + name + "/" + stream
		if at != "" {
			u.RawQuery = s.queryWith(url.Values{"offset": {string(at)}}).Encode()
		}
	} else if at != "" {
		path += "/" + url.PathEscape(string(at))
	}
	u.Path, _ = url.PathUnescape(path) // all of it is escaped
	u.RawPath, part.url = path, &u
	return &part
}

// fetch passes the whole response of a GET to use, and retries after temporary failures.
func (s *Stream) fetch(ctx context.Context, r request, use func(http.Header, []byte) error) error {
	r.method = http.MethodGet
	return s.withRetries(ctx, func() error {
		resp, err := s.send(ctx, r)
		if err != nil {
			return err
		}
		defer resp.Body.Close()
		b, err := s.batch(resp)
		if err != nil {
			return err
		}
		return use(resp.Header, b.Data)
	})
}

// put sends a PUT, and retries after temporary failures.
func (s *Stream) put(ctx context.Context, op string, header http.Header, body []byte) (http.Header, error) {
	return s.putFrom(ctx, op, header, opener(body))
}

func (s *Stream) putFrom(
	ctx context.Context, op string, header http.Header, open func() io.Reader,
) (h http.Header, err error) {
	err = s.withRetries(ctx, func() (err error) {
		h, _, err = s.roundTrip(ctx, request{
			op: op, method: http.MethodPut, header: header, open: open, confirms: noContent,
		})
		return err
	})
	return h, err
}
