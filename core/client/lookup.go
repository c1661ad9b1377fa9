package client

import (
	"context"
	"net/http"
	"net/url"
)

// Lookup returns the entry that a listing has for one stream, and whether there is one. It needs
// the permission to list the names that begin with the stream's.
func (b *Bucket) Lookup(ctx context.Context, name string) (entry Listed, found bool, err error) {
	var page listingPage[Listed]
	r := request{op: "list", method: http.MethodGet, query: url.Values{"prefix": {name}, "limit": {"1"}}, document: objectWith("streams", "has_more")}
	if err := b.listing.doJSON(ctx, r, nil, &page); err != nil || len(page.Streams) == 0 || page.Streams[0].Name != name {
		return Listed{}, false, err
	}
	return page.Streams[0], true, nil
}
