package streamcopy

import (
	"context"
	"errors"
	"fmt"
	"net/http"

	"ursula/core/client"
)

// endpoint is the source or the destination of one copy.
type endpoint struct {
	*client.Stream
	location *Location
	name     string // part of the URL after the location's URL
	created  int64  // the stream's creation time; 0 if that is not known, or was not needed
}

// sourceStream is the source of one copy.
type sourceStream struct {
	*endpoint
	start           client.Offset // where the last cursor began
	wholeBootstraps bool          // the server refuses BootstrapAfter
}

func (e *endpoint) listing() (listing, error) { return e.location.listing(e.name) }

// inspect sends a HEAD.
func (e *endpoint) inspect(ctx context.Context) (head, error) {
	info, err := e.Head(ctx)
	if err != nil {
		if !errors.Is(err, client.ErrNotFound) && !isTemporary(err) {
			e.AddReason(ctx, err)
		}
		return head{}, err
	}
	if age := info.Header.Get("Age"); age != "" && age != "0" {
		return head{}, fmt.Errorf("head %s: the response is %s s old, so it confirms nothing", e.URL(), age)
	}
	return newHead(e, info), nil
}

func (l listing) noShortURL() error {
	return failuref("this stream has no URL below /%s/: use /v1/buckets/%[1]s/stream/ in its place", l.bucketName)
}

// explain replaces the error of a HEAD if the URL is a short one of Ursula that cannot name the
// stream.
func (e *endpoint) explain(ctx context.Context, cause error) error {
	if !errors.Is(cause, client.ErrProtocol) && !hasStatus(cause, http.StatusBadRequest) {
		return cause
	}
	list, err := e.listing()
	if err != nil || list.inRoot || client.HasShortURL(list.bucketName, decode(list.prefix)) {
		return cause
	}
	if _, _, err := list.bucket.Lookup(ctx, decode(list.prefix)); err != nil {
		// The server may not be Ursula.
		return cause
	}
	return list.noShortURL()
}

// confirmGone fails unless the stream, whose request was refused, does not exist. A server answers
// 404 also to a client that may not know of the stream, but it lists names only for a client that
// may read all of them. A proxy may answer 410 to anything, so that counts only with Ursula's
// problem document.
func (e *endpoint) confirmGone(ctx context.Context, refusal error) error {
	if hasCode(refusal, "stream-gone") {
		return nil
	}
	doubt := func(err error) error {
		if err = fmt.Errorf("%v; this may also mean that access is denied or that a proxy has answered, and no listing confirms that the stream is gone: %w", refusal, err); !isTemporary(err) {
			return failure{err}
		}
		return err
	}
	list, err := e.listing()
	if err != nil {
		return doubt(err)
	}
	for s, err := range list.streams(ctx) {
		switch {
		case err != nil && !hasCode(err, bucketNotFound):
			return doubt(err)
		case err == nil && s.name == "" && !list.inRoot && !client.HasShortURL(list.bucketName, s.state.Name):
			return list.noShortURL()
		case err == nil && s.name == "":
			return fmt.Errorf("%v, although it is listed: %w", refusal, errChanged)
		}
		break // the name itself would be the first
	}
	return nil
}
