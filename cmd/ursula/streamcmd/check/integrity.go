package check

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"

	"ursula/core/client"
)

// The steps of this file find fronts through which streams seem to work, but which change what is
// stored or refused.

const binaryType = "application/octet-stream"

// refused checks that err is the server's own refusal and matches want. If the request succeeded,
// it returns the error accepted.
func refused(err, want, accepted error) error {
	refusal, _ := errors.AsType[*client.Error](err)
	switch {
	case err == nil:
		return accepted
	case errors.Is(err, client.ErrUnconfirmed), errors.Is(err, want) && refusal.Code == "":
		return &fault{errorPage, "the response is not the server's refusal"}
	case errors.Is(err, want):
		return nil
	}
	return err
}

func (c *checker) ifMatch(ctx context.Context, s *client.Stream) error {
	if !c.expiring {
		return warning("If-Match is not tested, because HEAD has failed.")
	}
	info, err := s.Head(ctx)
	if err != nil {
		return err
	}
	condition := client.Condition{ContentType: contentType, ETag: info.ETag()}
	_, err = s.AppendIf(ctx, message(0), condition)
	if info.ETag() == "" || errors.Is(err, client.ErrPrecondition) {
		return &fault{droppedHeaders, "the ETag is missing or changed"}
	}
	if err != nil {
		return err
	}
	_, err = s.AppendIf(ctx, message(0), condition)
	return refused(err, client.ErrPrecondition, &fault{droppedHeaders, "an append with a stale If-Match was stored"})
}

func staleRecordMatch(r *http.Request) error {
	r.Header.Set("Stream-Record-Match", "0")
	return nil
}

func recordMatch(ctx context.Context, s *client.Stream) error {
	return refused(appendPadded(ctx, s, 0), client.ErrPrecondition, &fault{droppedHeaders, "an append with a stale Stream-Record-Match was stored"})
}

// appendPadded appends a message after white space, so a truncated body is invalid.
func appendPadded(ctx context.Context, s *client.Stream, padding int) error {
	_, err := s.Append(ctx, strings.NewReader(strings.Repeat(" ", padding)+"0"), client.AppendOptions{ContentType: contentType})
	return err
}

func doubleSlash(r *http.Request) error {
	if r.Response != nil { // Next.js does this before any route
		return warning("The front redirects a path with two slashes, so a//b may name the stream a/b.")
	}
	double := strings.NewReplacer(scratchPrefix, "/"+scratchPrefix).Replace
	r.URL.Path, r.URL.RawPath = double(r.URL.Path), double(r.URL.RawPath)
	return nil
}

// invalidPath accepts the refusal of the front as well as the server's.
func invalidPath(ctx context.Context, s *client.Stream) error {
	_, err := s.Head(ctx)
	if refusal, ok := errors.AsType[*client.Error](err); ok && refusal.Status < 500 {
		return nil
	}
	if err == nil {
		return &fault{rewrittenPath, "a path with two slashes has reached the stream that has one"}
	}
	return err
}

func (c *checker) documents(ctx context.Context, s *client.Stream) error {
	err := publishAndLoad(ctx, s)
	if refusal, ok := errors.AsType[*client.Error](err); ok && refusal.Status < 500 || errors.Is(err, client.ErrUnconfirmed) {
		return warning("Documents will not work at this URL. They need the routes __ds/bootstrap/NAME and __ds/snapshot/NAME below /v1/stream/ or a bucket's root.")
	}
	if err == nil && !c.identified { // a warning, because streams work without it
		return warning("Stream-Identity is missing, so clients cannot recognize a recreated stream by it. Forward all Stream-* headers.")
	}
	return err
}

// publishAndLoad publishes a snapshot, which the next bootstrap must return.
func publishAndLoad(ctx context.Context, s *client.Stream) error {
	// Bootstrap comes first, because at a URL without these routes the PUT would create a stream.
	before, err := s.Bootstrap(ctx)
	if err != nil {
		return err
	}
	want := client.Snapshot{At: before.Next, ContentType: contentType, Data: message(0)}
	digest, err := s.PublishSnapshot(ctx, want, "")
	if err != nil {
		return err
	}
	after, err := s.Bootstrap(ctx)
	switch got := after.Snapshot; {
	case err != nil:
		return err
	case got == nil:
		return &fault{cachedTail, "the bootstrap lacks the published snapshot"}
	case got.At != want.At, digest == "", got.Digest != digest:
		return &fault{droppedHeaders, "Stream-Snapshot-Offset or Stream-Snapshot-Digest is missing or changed"}
	case !bytes.Equal(got.Data, want.Data):
		return &fault{lostBody, "the snapshot differs from what was published"}
	}
	return nil
}

// largeBody exceeds the common limit of 1 MB. If the front refuses that, a smaller body shows
// whether the server's limit is lower still.
func largeBody(ctx context.Context, s *client.Stream) error {
	var limited error
	for _, size := range []int{1<<20 + 1024, 999_000} {
		err := appendPadded(ctx, s, size)
		switch refusal, ok := errors.AsType[*client.Error](err); {
		case ok && refusal.Code == "body-too-large":
			return nil
		case ok && refusal.Status == http.StatusRequestEntityTooLarge:
			limited = &fault{bodyLimit, fmt.Sprintf("the front has refused a body of %d bytes", size+1)}
		case err == nil, limited != nil:
			return limited
		case diagnose(err) == unreachable:
			return warning("The body limit is not tested, because an upload of 1 MiB has timed out or broken off. On a slow link, raise --timeout.")
		default:
			return err
		}
	}
	return limited
}

// missing deletes the stream, and reads it.
func (c *checker) missing(ctx context.Context, s *client.Stream) error {
	if err := s.Delete(ctx); err != nil {
		return err
	}
	c.created = false
	_, err := s.Page(ctx, client.Start, 0)
	return refused(err, client.ErrNotFound, &fault{cachedTail, "the deleted stream can still be read"})
}

// binary creates the stream again, with bytes that are not UTF-8, and reads the URL that was
// missing.
func (c *checker) binary(ctx context.Context, s *client.Stream) error {
	if c.created {
		return warning("Binary data is not tested, because the delete has failed.")
	}
	data := []byte("\xff\x80\x00\r\n")
	if _, _, err := s.Create(ctx, client.CreateOptions{ContentType: binaryType, TTL: scratchTTL + c.Idle}); err != nil {
		return err
	}
	c.created = true
	if _, err := s.Append(ctx, bytes.NewReader(data), client.AppendOptions{ContentType: binaryType}); err != nil {
		return err
	}
	page, err := s.Page(ctx, client.Start, 0)
	switch {
	case errors.Is(err, client.ErrNotFound):
		return &fault{cachedTail, "a new stream is still reported as missing"}
	case err == nil && !bytes.Equal(page.Data, data):
		return &fault{decodedText, "binary data differs from what was appended"}
	}
	return err
}
