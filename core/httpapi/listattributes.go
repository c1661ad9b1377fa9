package httpapi

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
	"slices"

	"ursula/core/httpapi/follow"
	"ursula/core/stream"
)

// maxListedAttributes bounds the bytes of the attributes in one response to a list request.
const maxListedAttributes = 1 << 20

// wantsAttributes parses the parameter attrs.
func wantsAttributes(query url.Values) (bool, error) { return boolParameter(query, "attrs") }

// boolParameter parses a parameter of a listing that is true or false, and false by default.
func boolParameter(query url.Values, name string) (bool, error) {
	value := query.Get(name)
	if query.Has(name) && value != "true" && value != "false" {
		return false, fmt.Errorf("%w: %s=%.20q is neither true nor false", errParameter, name, value)
	}
	return value == "true", nil
}

// addWithAttributes adds the listed streams to the response. If the client may read a stream,
// addWithAttributes looks up the stream's current state and attributes, and adds those. If not, it
// adds only what the listing says about the stream, without attributes. The response ends early at
// maxListedAttributes, and says that there are more streams.
func (h *streamLister) addWithAttributes(ctx context.Context, r *http.Request, list *streamList, listed []stream.Info) error {
	bytes := 0
	for batch := range slices.Chunk(listed, follow.AttributeBatch) {
		names, err := h.readable(r, batch)
		if err != nil {
			return err
		}
		found := follow.LookUp(ctx, names, h.present.Head)
		for i := range batch {
			info := &batch[i]
			if len(names) == 0 || names[0] != info.Name {
				list.add(describeStream(info))
				continue
			}
			f := &found[0]
			names, found = names[1:], found[1:]
			bytes += len(f.Attributes)
			switch {
			case f.Deleted():
				list.Next = info.Name.Path()
			case f.Err != nil:
				return f.Err
			case bytes > maxListedAttributes:
				list.More = true
				return nil
			default:
				d := describeStream(&f.Info)
				d.Attributes = follow.AttributesOf(&f.Info)
				list.add(d)
			}
		}
	}
	return nil
}

// readable returns the names of those streams that the client may read. It fails as mayRead does.
func (h *streamLister) readable(r *http.Request, streams []stream.Info) (names []stream.Name, err error) {
	for i := range streams {
		readable, err := h.auth.mayRead(r, streams[i].Name)
		if err != nil {
			return nil, err
		}
		if readable {
			names = append(names, streams[i].Name)
		}
	}
	return names, nil
}
