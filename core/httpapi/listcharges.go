package httpapi

import (
	"fmt"
	"net/http"
	"net/url"

	"ursula/core/httpapi/access"
	"ursula/core/stream"
)

// chargeDocument is what a listing with usage=true or deleted=true adds to the entry of a stream.
type chargeDocument struct {
	Stored    int64    `json:"stored_bytes"`
	Metadata  int64    `json:"metadata_bytes"`
	Expired   bool     `json:"expired,omitempty"`
	ForkCount int      `json:"fork_count"`
	Forks     []string `json:"forks,omitzero"`
}

const (
	// namedForksBytes estimates the memory for the names of the forks in one page.
	namedForksBytes = 2 << 20
	// maxSkippedPages limits how often a request asks again because the client may read none of
	// the streams that it got.
	maxSkippedPages = 10
)

var errUnreadable = fmt.Errorf("%w: too many streams with this prefix are not readable for this client; use a longer prefix", access.ErrDenied)

// parseSelection parses the parameters usage and deleted. It returns "" for an ordinary listing.
func parseSelection(query url.Values) (which stream.Selection, err error) {
	usage, err := boolParameter(query, "usage")
	if err != nil {
		return "", err
	}
	deleted, err := boolParameter(query, "deleted")
	switch {
	case err != nil:
		return "", err
	case (usage || deleted) && query.Get("attrs") == "true":
		return "", fmt.Errorf("%w: attrs excludes usage and deleted", errParameter)
	case deleted:
		return stream.PinnedDeleted, nil
	case usage:
		return stream.AllCharged, nil
	}
	return "", nil
}

// listCharges returns a page of the selected streams that the client may read. The cursor is a
// name too, so a page ends with such a stream, and is empty only at the end of the listing.
func (h *streamLister) listCharges(r *http.Request, bucket string, which stream.Selection, q listQuery) (*streamList, error) {
	list := &streamList{Bucket: bucket, Prefix: q.prefix, Deleted: which == stream.PinnedDeleted, Streams: []streamDocument{}}
	after, limit := stream.Name(bucket+"/"+q.after), q.limit
	for range maxSkippedPages {
		found, more, err := h.buckets.Charges(r.Context(), which, bucket+"/"+q.prefix, after, limit)
		if err != nil {
			return nil, err
		}
		for i := range found {
			if list.Count == q.limit {
				more = true
				break
			}
			if err := h.addCharged(r, list, &found[i]); err != nil {
				return nil, err
			}
			after = found[i].Name
		}
		if list.More = more; list.Count > 0 || !more {
			return list, nil
		}
		limit = max(limit, minRepeatedLimit)
	}
	return nil, errUnreadable
}

// minRepeatedLimit is the fewest streams that listCharges asks for when it asks again.
const minRepeatedLimit = 256

// addCharged adds a stream to the list if the client may read it.
func (h *streamLister) addCharged(r *http.Request, list *streamList, info *stream.Info) error {
	if readable, err := h.auth.mayRead(r, info.Name); !readable {
		return err
	}
	c, d := info.Charge, describeStream(info)
	d.chargeDocument = &chargeDocument{Stored: c.Bytes, Metadata: c.MetadataBytes, Expired: c.Expired, ForkCount: c.ForkCount}
	switch {
	case c.Deleted:
		d.Status, d.Size = "deleted", uint64(c.Bytes)
	case c.Pending:
		d.Status = "pending"
	}
	if c.Pinned {
		d.Forks = []string{}
	}
	for _, fork := range c.Forks {
		readable, err := h.auth.mayRead(r, fork)
		if err != nil {
			return err
		}
		if readable {
			d.Forks = append(d.Forks, fork.Path())
		}
	}
	list.add(d)
	return nil
}
