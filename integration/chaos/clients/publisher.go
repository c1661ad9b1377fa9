package clients

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"ursula/integration/lib/linear"
	"ursula/integration/lib/wire"
)

// publisher competes with other publishers to replace the snapshots of documents. Each snapshot is
// the previous one plus one append, and is conditional on the previous one. The history therefore
// treats a document as a stream: publishing is an append, and fetching the snapshot is a full read.
// Some documents are stored in their stream's attributes instead, and replaced with If-Match.
type publisher struct{ baseClient }

func isDocument(stream string) bool { return strings.HasPrefix(stream, "document/") }

func (p *publisher) step(ctx context.Context) {
	defer p.pause(ctx, 5*think)
	read := &linear.Op{Stream: p.world.documents[p.random.IntN(len(p.world.documents))], Kind: linear.Read}
	last := p.ask(ctx, read, newest(read.Stream))
	o := &linear.Op{Stream: read.Stream, Kind: linear.Append, Token: p.token(), Size: linear.MinSize, Conditional: true, IfTail: read.Tail}
	switch {
	case read.Outcome != linear.OK:
	case !inAttributes(o.Stream):
		p.ask(ctx, o, p.replaceSnapshot(o, last))
	case read.Tail < maxAttributes:
		p.ask(ctx, o, extendAttributes(o, last))
	}
}

func inAttributes(document string) bool { return strings.HasPrefix(document, "document/attrs-") }

// maxAttributes keeps a document below the server's limit of 16 KiB for attributes.
const maxAttributes = 14_000

// attributes hold a document as their title.
type attributes struct {
	Title string `json:"title"`
}

func readAttributes(document string) request {
	return func(ctx context.Context, node *wire.Client) (wire.Reply, error) {
		reply, err := node.Do(ctx, http.MethodGet, "__ds/attrs/"+document, nil)
		if a := (attributes{}); reply.OK() && json.Unmarshal(reply.Body, &a) == nil {
			reply.Body = []byte(a.Title)
		}
		return ofSnapshot(reply, len(reply.Body)), err
	}
}

func extendAttributes(o *linear.Op, last wire.Reply) request {
	content := slices.Concat(last.Body, linear.Payload(o.Token, o.Size))
	return func(ctx context.Context, node *wire.Client) (wire.Reply, error) {
		reply, err := node.Create(ctx, "__ds/attrs/"+o.Stream, encode(attributes{string(content)}), asJSON(), ifMatch(last))
		return ofSnapshot(reply, len(content)), err
	}
}

func snapshotOf(document string) string { return "__ds/snapshot/" + document }

// replacements exceeds the number of times that a snapshot is replaced while a client tries to read
// it.
const replacements = 10

// newest reads the newest snapshot. That takes two requests, so it retries if the snapshot is
// replaced between them.
func newest(document string) request {
	if inAttributes(document) {
		return readAttributes(document)
	}
	return func(ctx context.Context, node *wire.Client) (reply wire.Reply, err error) {
		for range replacements {
			if reply, err = node.Read(ctx, snapshotOf(document), ""); err != nil || !reply.Gone() {
				break
			}
		}
		return ofSnapshot(reply, len(reply.Body)), err
	}
}

var errReplaced = errors.New("there is a newer snapshot, perhaps since this one was published")

// replaceSnapshot appends to the document, and then publishes a snapshot that replaces last.
func (p *publisher) replaceSnapshot(o *linear.Op, last wire.Reply) request {
	return func(ctx context.Context, node *wire.Client) (wire.Reply, error) {
		body := line(o.Stream+"/"+o.Token.String(), 0)
		edit, err := node.Append(ctx, o.Stream, body)
		if err != nil || !edit.OK() {
			return edit, err
		}
		p.world.tips.add(p.id, tip{o.Stream, edit.Next(), wire.ContentType, body})
		content := slices.Concat(last.Body, linear.Payload(o.Token, o.Size))
		reply, err := node.Create(ctx, snapshotOf(o.Stream)+"?offset="+edit.Next(), content,
			wire.Field{Name: "Stream-Snapshot-Match", Value: last.Header.Get("Stream-Snapshot-Digest")})
		if err == nil && reply.Status == http.StatusConflict {
			err = errReplaced
		}
		return ofSnapshot(reply, len(content)), err
	}
}

// ofSnapshot rewrites a reply so that its tail is the size of the snapshot instead of the stream.
func ofSnapshot(reply wire.Reply, size int) wire.Reply {
	if reply.OK() {
		reply.Header.Set("Stream-Next-Offset", fmt.Sprintf("%d_0", size))
		reply.Header.Set("Stream-Up-To-Date", "true")
	}
	return reply
}
