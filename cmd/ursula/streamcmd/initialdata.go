package streamcmd

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"

	"ursula/cmd/ursula/streamcmd/streamappend"
	"ursula/core/client"
	"ursula/core/stream"
)

var errDataNotStored = errors.New("the stream existed already, and does not begin with this data, which was not stored: use 'ursula stream append'")

// requireInitialData checks that an existing stream begins with the body of a creation. A server
// ignores that body, but an earlier attempt or run may have stored it.
func requireInitialData(ctx context.Context, s *client.Stream, body io.Reader, isJSON bool) error {
	want, err := io.ReadAll(io.LimitReader(body, streamappend.MaxBuffered+1))
	if err == nil && len(want) > streamappend.MaxBuffered {
		err = errors.New("the data is too large to compare")
	}
	if err == nil {
		want, err = storedForm(want, isJSON)
	}
	var begins bool
	if err == nil {
		begins, err = beginsWith(ctx, s, want, isJSON)
	}
	switch {
	case err != nil:
		return fmt.Errorf("the stream existed already, and may lack this data: %w", err)
	case !begins:
		return errDataNotStored
	}
	return nil
}

// beginsWith reports whether a stream begins with want, which is in the stored form.
func beginsWith(ctx context.Context, s *client.Stream, want []byte, isJSON bool) (bool, error) {
	for page, err := range s.Pages(ctx, client.Start) {
		if err != nil {
			return false, err
		}
		got, err := storedForm(page.Data, isJSON)
		if err != nil {
			return false, err
		}
		if len(got) >= len(want) || !bytes.HasPrefix(want, got) {
			return bytes.HasPrefix(got, want), nil
		}
		want = want[len(got):]
	}
	return len(want) == 0, nil
}

// storedForm removes the differences between JSON bodies that have the same messages.
func storedForm(body []byte, isJSON bool) ([]byte, error) {
	if !isJSON || len(body) == 0 {
		return body, nil
	}
	return stream.FrameJSON(nil, body, true)
}
