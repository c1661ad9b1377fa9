package clients

import (
	"context"
	"net/http"
	"slices"
	"strings"
	"time"

	"ursula/integration/lib/wire"
)

// toTail returns a read from an offset to the tail, which is one request unless the servers have
// small pages. Then it joins the pages, so the stream must not be created again meanwhile.
func (w *world) toTail(stream, offset string) request {
	return func(ctx context.Context, node *wire.Client) (wire.Reply, error) {
		all, err := node.Read(ctx, stream, offset)
		for w.smallPages && definite(all, err) && all.OK() && !all.UpToDate() {
			var page wire.Reply
			page, err = node.Read(ctx, stream, all.Next())
			switch {
			case page.Status == http.StatusGone: // a trim has overtaken the reader
				all, err = node.Read(ctx, stream, offset)
			case err != nil || !page.OK():
				return page, err
			default:
				page.Body = joinPages(all, page)
				all = page
			}
		}
		return all, err
	}
}

// withTimeout limits a call. With small pages a read takes many requests, and renew gives each of
// them the whole time.
func (w *world) withTimeout(ctx context.Context, limit time.Duration) (limited context.Context, renew, cancel func()) {
	if !w.smallPages {
		limited, cancel = context.WithTimeout(ctx, limit)
		return limited, func() {}, cancel
	}
	limited, end := context.WithCancelCause(ctx)
	timer := time.AfterFunc(limit, func() { end(context.DeadlineExceeded) })
	return limited, func() { timer.Reset(limit) }, func() {
		timer.Stop()
		end(nil)
	}
}

// joinPages concatenates the messages of two pages.
func joinPages(first, second wire.Reply) []byte {
	if !isJSON(first.Header) {
		return append(first.Body, second.Body...)
	}
	inner := func(page wire.Reply) string {
		return strings.TrimSuffix(strings.TrimPrefix(strings.TrimSpace(string(page.Body)), "["), "]")
	}
	return []byte(array(slices.DeleteFunc([]string{inner(first), inner(second)}, func(messages string) bool { return messages == "" })))
}

func isJSON(h http.Header) bool { return strings.HasPrefix(h.Get("Content-Type"), "application/json") }

// thenRead queues a read from an offset to the tail.
func (s *script) thenRead(stream, offset string, accept check) {
	s.queue = append(s.queue, task{"GET " + stream + "?offset=" + offset, s.world.toTail(stream, offset), accept})
}
