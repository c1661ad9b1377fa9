package clients

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"strings"

	"ursula/integration/lib/linear"
	"ursula/integration/lib/wire"
)

// reader observes a stream's tail with a HEAD, a read at offset "now", a full read or a listing.
type reader struct{ baseClient }

func (r *reader) step(ctx context.Context) {
	stream := r.world.pick(r.random)
	all := paths(stream)
	path := all[r.random.IntN(len(all))]
	switch choice := r.random.IntN(5); {
	case choice == 4 && !strings.HasPrefix(stream, "mayfly/"):
		// A listing omits a stream before its expiry is committed.
		r.list(ctx, stream, path)
	case choice == 0:
		r.ask(ctx, &linear.Op{Stream: stream, Kind: linear.Read}, fromStart(path))
	case choice == 1:
		r.ask(ctx, &linear.Op{Stream: stream, Kind: linear.Head}, atTail(path))
	default:
		r.ask(ctx, &linear.Op{Stream: stream, Kind: linear.Head}, head(path))
	}
	r.pause(ctx, think)
}

func head(stream string) request {
	return func(ctx context.Context, node *wire.Client) (wire.Reply, error) { return node.Head(ctx, stream) }
}

func atTail(stream string) request {
	return func(ctx context.Context, node *wire.Client) (wire.Reply, error) { return node.Read(ctx, stream, "now") }
}

func fromStart(stream string) request {
	return func(ctx context.Context, node *wire.Client) (wire.Reply, error) {
		reply, err := node.Read(ctx, stream, "-1")
		if reply.OK() {
			reply.Body = mirror(stream, reply.Body)
		}
		return reply, err
	}
}

// listing is one page of a list of streams or buckets.
type listing struct {
	Streams, Buckets []struct {
		Stream string `json:"stream_id"`
		Bucket string `json:"bucket_id"`
		Next   string `json:"next_offset"`
		Status string
	}
	Cursor string `json:"next_cursor"`
	More   bool   `json:"has_more"`
}

// list looks for a stream or bucket in a listing, which the history treats as a HEAD.
func (p *baseClient) list(ctx context.Context, stream, path string) {
	list, id := "__ds/streams", path
	o := &linear.Op{Stream: stream, Kind: linear.Head}
	if bucket, rest, _ := strings.Cut(path[1:], "/"); o.OnBucket() {
		list, id = "/v1/buckets", bucket
	} else if path[0] == '/' {
		list, id = "/"+bucket+"/streams", rest
	}
	query := "?limit=5&prefix=" + url.QueryEscape(id[:len(id)-1])
	p.ask(ctx, o, func(ctx context.Context, node *wire.Client) (wire.Reply, error) {
		found, last := wire.Reply{Status: http.StatusNotFound, Header: http.Header{}}, ""
		for page, after := (listing{More: true}), ""; page.More; after = "&after=" + url.QueryEscape(page.Cursor) {
			reply, err := node.Do(ctx, http.MethodGet, list+query+after, nil)
			page = listing{}
			if err != nil || !reply.OK() || json.Unmarshal(reply.Body, &page) != nil {
				return reply, err
			}
			for _, entry := range append(page.Streams, page.Buckets...) {
				name := entry.Stream + entry.Bucket
				if name <= last {
					p.world.notes.violation("%s%s lists %q after %q", list, query, name, last)
				}
				last = name
				if name == id {
					found.Status = http.StatusOK
					found.Header.Set("Stream-Next-Offset", entry.Next)
					found.Header.Set("Stream-Closed", fmt.Sprint(entry.Status == "Closed"))
				}
			}
		}
		return found, nil
	})
	if o.Outcome == linear.OK {
		p.world.notes.count(kindListing)
	}
}
