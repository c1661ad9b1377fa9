package wire

import (
	"context"
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"net/http"
)

// Reply is a complete HTTP response.
type Reply struct {
	Status int
	Header http.Header
	Body   []byte
}

// OK reports whether the status is 2xx.
func (r Reply) OK() bool { return r.Status >= 200 && r.Status < 300 }

// Gone reports whether the status is 404 or 410.
func (r Reply) Gone() bool {
	return r.Status == http.StatusNotFound || r.Status == http.StatusGone
}

// Unsure reports whether the status is 5xx, which leaves the outcome unknown.
func (r Reply) Unsure() bool { return r.Status >= 500 }

// Next is the offset after what the request wrote or read.
func (r Reply) Next() string { return r.Header.Get("Stream-Next-Offset") }

// Closed reports whether the stream is closed and Next is its end.
func (r Reply) Closed() bool { return r.Header.Get("Stream-Closed") == "true" }

// UpToDate reports whether Next was the tail when the response was sent.
func (r Reply) UpToDate() bool { return r.Header.Get("Stream-Up-To-Date") == "true" }

// Stale reports whether the response may be stale: an edge that reaches no node has served it from
// the object store.
func (r Reply) Stale() bool { age := r.Header.Get("Age"); return age != "" && age != "0" }

func (r Reply) String() string { return fmt.Sprintf("%d %.200s", r.Status, r.Body) }

// ReadAll reads a stream up to its tail, and returns the last page's reply with the whole content
// as its body. An unsuccessful page is returned unchanged. A page that neither advances nor reaches
// the tail is an error.
func (c *Client) ReadAll(ctx context.Context, stream string) (Reply, error) {
	var content []byte
	for offset := "-1"; ; {
		page, err := c.Read(ctx, stream, offset)
		if err != nil || !page.OK() {
			return page, err
		}
		content = append(content, page.Body...)
		if page.UpToDate() || page.Closed() {
			page.Body = content
			return page, nil
		}
		if page.Next() == offset {
			return page, fmt.Errorf("read %s: stuck at offset %s", stream, offset)
		}
		offset = page.Next()
	}
}

// Digest returns the expected Stream-Digest of content.
func Digest(content []byte) string {
	sum := sha256.Sum256(content)
	return "sha-256=:" + base64.StdEncoding.EncodeToString(sum[:]) + ":"
}
