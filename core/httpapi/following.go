package httpapi

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"time"

	"ursula/core/httpapi/access"
	"ursula/core/httpapi/follow"
	"ursula/core/store"
	"ursula/core/stream"
)

var errFollowList = errors.New("invalid list of streams")

// maxFollowList bounds the bytes of a list of streams to follow.
const maxFollowList = 4 << 20

func newFollowServer(o *Options) *follow.Server {
	return follow.New(follow.Options{
		Feed: o.Changes, Reader: o.Reader, Present: o.Present, Lister: o.Buckets, Heartbeat: o.Heartbeat, Requests: o.Followers,
		Explain: func(name stream.Name, err error) follow.Problem {
			if errors.Is(err, access.ErrHidden) {
				err = stream.ErrNotFound
			}
			a := answerTo(err)
			if a.status == http.StatusInternalServerError {
				o.Logger.Error("following a stream failed", "stream", string(name), "error", err)
			}
			return follow.Problem{Status: a.status, Code: a.code, Detail: a.detail(err), Temporary: isTemporary(a.status)}
		},
	})
}

// isFollow reports whether a request for the streams of a bucket wants events instead of a page.
func isFollow(r *http.Request) bool {
	return r.Method == http.MethodPost || r.Method == http.MethodGet && r.URL.Query().Has("live")
}

// following is an admitted request for many streams.
type following interface {
	Run(context.Context, follow.Client)
	Close()
}

// followStreams serves a request for a list of streams, or for a prefix. Errors are as in route.
func (h *Handler) followStreams(w http.ResponseWriter, r *http.Request, t target) error {
	prefix := t.bucket + "/" + r.URL.Query().Get("prefix")
	op, name := access.ReadAll, prefix+anySuffix
	if r.Method == http.MethodPost {
		op, name = access.Follow, prefix
	}
	grant, err := Ask(h.opts.Access, r, op, name)
	if err != nil {
		return err
	}
	defer grant.End()
	if live := r.URL.Query().Get("live"); live != "sse" {
		return fmt.Errorf("%w: live=%.20q: following many streams takes live=sse", errParameter, live)
	}
	share, err := takeLiveStream(w, r)
	if err != nil {
		return err
	}
	defer share.release()
	var f following
	if op == access.Follow {
		f, err = h.admitList(r, t.bucket)
	} else if err = h.checkBucket(r.Context(), t.bucket); err == nil {
		f, err = h.follow.Prefix(prefix)
	}
	if err != nil {
		return err
	}
	defer f.Close()
	further := access.Further(r)
	h.sendFollowed(w, r, grant, f, follow.Client{
		MayRead:   func(name stream.Name) error { return h.allowed(further, access.Read, name) },
		MayFollow: func() bool { return h.allowed(further, op, stream.Name(name)) == nil },
		Lifetime:  h.lifetime(),
	})
	return nil
}

// sendFollowed begins the response, completes the client with it, and returns after the last event.
func (h *Handler) sendFollowed(w http.ResponseWriter, r *http.Request, grant access.Grant, f following, client follow.Client) {
	h.beginLive()
	defer h.endLive()
	ctx, cancel := context.WithCancel(r.Context())
	defer cancel()
	defer context.AfterFunc(h.stop, cancel)()
	if !grant.Until.IsZero() {
		defer time.AfterFunc(time.Until(grant.Until), cancel).Stop()
	}
	head := w.Header()
	head["Content-Type"], head["Cache-Control"], head["X-Accel-Buffering"] = eventStream, noStore, []string{"no"}
	var to wire
	if r.ProtoMajor == 1 {
		switch raw, err := takeOver(w, h.opts.Now()); {
		case err == nil:
			to = raw.watch(&h.hangups, cancel)
		case !isUnsupported(err):
			return
		}
	}
	if to == nil {
		served := serveWire(w)
		defer served.wait(r.Context())
		to = served
	}
	defer to.end()
	client.Send = to.send
	client.Load = func(ctx context.Context, page *store.Page) ([]byte, func(), error) { return h.loadWhole(ctx, page, to) }
	f.Run(ctx, client)
}

// loadWhole implements follow.Client.Load. If others need the memory while the client does not read, its connection is cut.
func (h *Handler) loadWhole(ctx context.Context, page *store.Page, to wire) ([]byte, func(), error) {
	room, err := h.loadEvents(ctx, page, maxInteger)
	if err != nil {
		return nil, nil, err
	}
	parts, err := whole(ctx, page)
	if err != nil {
		room.release()
		return nil, nil, err
	}
	room.advance(to)
	return bytes.Join(parts, nil), room.release, nil
}

// admitList reads the streams in the body of a request.
func (h *Handler) admitList(r *http.Request, bucket string) (following, error) {
	b := h.newBody()
	defer b.release(true)
	if err := b.read(r, maxFollowList); err != nil {
		return nil, err
	}
	starts, err := parseFollowList(b.data, bucket)
	if err != nil {
		// Not %w: an invalid name or offset has the status of the list.
		return nil, fmt.Errorf(`%w: %v; the body is {"streams":[{"stream_id":"a","offset":"-1"}]}`, errFollowList, err)
	}
	return h.follow.List(starts)
}

// parseFollowList decodes one stream at a time, so that a long list is refused before it takes memory.
func parseFollowList(body []byte, bucket string) (starts []follow.Start, err error) {
	d := json.NewDecoder(bytes.NewReader(body))
	d.DisallowUnknownFields()
	if err := expect(d, "streams", json.Delim('{'), "streams", json.Delim('[')); err != nil {
		return nil, err
	}
	seen := make(map[stream.Name]bool)
	for d.More() {
		start, err := decodeStart(d, bucket)
		switch {
		case err != nil:
			return nil, fmt.Errorf("stream %d: %w", len(starts), err)
		case seen[start.Name]:
			return nil, fmt.Errorf("%.200q is given twice", start.Name.Path())
		case len(starts) == follow.MaxStreams:
			return nil, fmt.Errorf("a request follows at most %d streams", follow.MaxStreams)
		}
		starts, seen[start.Name] = append(starts, start), true
	}
	if err := expect(d, "streams", json.Delim(']'), json.Delim('}'), nil); err != nil {
		return nil, err
	}
	if len(starts) == 0 {
		return nil, errors.New("it is empty")
	}
	return starts, nil
}

// member is a string in a JSON object that must not be repeated: encoding/json would keep only the last one.
type member struct {
	text string
	seen bool
}

// UnmarshalJSON implements json.Unmarshaler. Null leaves the default.
func (m *member) UnmarshalJSON(text []byte) error {
	if m.seen {
		return errors.New("a member is given twice")
	}
	m.seen = true
	return json.Unmarshal(text, &m.text)
}

func decodeStart(d *json.Decoder, bucket string) (start follow.Start, err error) {
	var wanted struct {
		Stream member `json:"stream_id"`
		Offset member `json:"offset"`
	}
	wanted.Offset.text = "-1"
	if err := d.Decode(&wanted); err != nil {
		return start, fmt.Errorf("%.200s", err)
	}
	if start.Name, err = stream.MakeName(bucket, wanted.Stream.text); err != nil {
		return start, err
	}
	var q query
	err = q.setOffset(wanted.Offset.text)
	start.From, start.Now, start.Earliest = q.from, q.now, q.earliest()
	return start, err
}
