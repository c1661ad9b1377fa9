package cdn

import (
	"fmt"
	"io"
	"maps"
	"net/http"
	"testing"

	"ursula/integration/lib/wire"
)

// client is one reader with connections of its own. Like a browser, it keeps answers with
// their tags and asks whether they still hold.
type client struct {
	base    string
	token   string // credential; may be ""
	coding  string // accepted content coding; may be ""
	http    http.Client
	kept    map[string]wire.Reply
	forgets bool // keeps no answers
}

func newClient(t *testing.T, base string) *client {
	transport := &http.Transport{DisableCompression: true}
	t.Cleanup(transport.CloseIdleConnections)
	return &client{base: base, http: http.Client{Transport: transport}, kept: make(map[string]wire.Reply)}
}

// get reads a path and query.
func (c *client) get(t *testing.T, target string) wire.Reply {
	t.Helper()
	r, err := c.try(t, target)
	if err != nil {
		t.Fatalf("%s: %v", target, err)
	}
	return r
}

func (c *client) try(t *testing.T, target string) (wire.Reply, error) {
	request, err := http.NewRequestWithContext(t.Context(), http.MethodGet, c.base+target, nil)
	if err != nil {
		return wire.Reply{}, err
	}
	if c.token != "" {
		request.Header.Set("Authorization", "Bearer "+c.token)
	}
	if c.coding != "" {
		request.Header.Set("Accept-Encoding", c.coding)
	}
	known, isKnown := c.kept[target]
	if isKnown {
		request.Header.Set("If-None-Match", known.Header.Get("Etag"))
	}
	response, err := c.http.Do(request)
	if err != nil {
		return wire.Reply{}, err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	r := wire.Reply{Status: response.StatusCode, Header: response.Header, Body: body}
	if r.Status == http.StatusNotModified && isKnown {
		return renew(known, r), err
	}
	if r.Header.Get("Etag") != "" && !c.forgets {
		c.kept[target] = r
	}
	return r, err
}

// renew is what a cache makes of a 304: the body that it has, and new values for the headers
// that came.
func renew(known, fresh wire.Reply) wire.Reply {
	head := known.Header.Clone()
	maps.Copy(head, fresh.Header)
	return wire.Reply{Status: known.Status, Header: head, Body: known.Body}
}

// page is the target of a limited read.
func page(stream, offset string, limit int) string {
	return fmt.Sprintf("%s%s?max_bytes=%d&offset=%s", wire.Root, stream, limit, offset)
}

// poll is the target of a long-poll.
func poll(stream, offset, cursor string) string {
	if cursor != "" {
		cursor = "&cursor=" + cursor
	}
	return wire.Root + stream + "?live=long-poll&offset=" + offset + cursor
}
