package follow

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"

	"golang.org/x/sync/errgroup"

	"ursula/core/stream"
)

// AttributeBatch is the number of streams whose attributes are looked up at a time. The attributes
// of that many streams need at most 1 MiB.
//
// The listings that nodes return omit attributes, so each stream needs its own look-up (a call of
// Head).
const AttributeBatch = 64

// Found is the result of looking up one stream: its state, or an error.
type Found struct {
	stream.Info
	Err error
}

// Deleted reports whether the stream is known not to exist.
func (f *Found) Deleted() bool {
	return errors.Is(f.Err, stream.ErrNotFound) || errors.Is(f.Err, stream.ErrGone)
}

// LookUp fetches the state of each named stream with the given function, with up to maxHeads calls
// at a time.
func LookUp(ctx context.Context, names []stream.Name, head func(context.Context, stream.Name) (stream.Info, error)) []Found {
	found := make([]Found, len(names))
	var heads errgroup.Group
	heads.SetLimit(maxHeads)
	for i, name := range names {
		heads.Go(func() error {
			found[i].Info, found[i].Err = head(ctx, name)
			return nil
		})
	}
	_ = heads.Wait() // each error is stored in its element of the result
	return found
}

// AttributesOf returns a stream's attributes as a JSON object, which is empty if it has none.
func AttributesOf(info *stream.Info) json.RawMessage {
	return json.RawMessage(cmp.Or(info.Attributes, "{}"))
}

// Marshal is like json.Marshal, but does not escape the HTML characters <, > and &. Each such
// escape takes six bytes, so escaping could make a stream's attributes six times as long.
func Marshal(document any) ([]byte, error) {
	var text bytes.Buffer
	e := json.NewEncoder(&text)
	e.SetEscapeHTML(false)
	err := e.Encode(document)
	return bytes.TrimSuffix(text.Bytes(), []byte("\n")), err
}
