package replay

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"mime"
	"mime/multipart"
	"net/http"
	"sync"

	"ursula/integration/lib/wire"
)

// reader reads from the server at url, and fails unless it gets exactly what was written.
type reader func(ctx context.Context, url string) error

// expected is the messages that have yet to arrive. It compares without copying, since the client
// shares the machine with the servers.
type expected struct {
	rest     []byte // remainder of the current message
	messages [][]byte
}

var errDiffers = errors.New("read other bytes than were written")

// Write takes bytes of the messages, in pieces of any size.
func (e *expected) Write(p []byte) (int, error) {
	for left := p; len(left) > 0; {
		if len(e.rest) == 0 && len(e.messages) > 0 {
			e.rest, e.messages = e.messages[0], e.messages[1:]
		}
		n := min(len(left), len(e.rest))
		if n == 0 || !bytes.Equal(left[:n], e.rest[:n]) {
			return 0, errDiffers
		}
		left, e.rest = left[n:], e.rest[n:]
	}
	return len(p), nil
}

// array takes a JSON array of the next messages, which contain no white space outside of strings.
func (e *expected) array(text []byte) error {
	left := bytes.Trim(text, "[] \n")
	for len(left) > 0 && len(e.messages) > 0 && bytes.HasPrefix(left, e.messages[0]) {
		left, e.messages = bytes.TrimLeft(left[len(e.messages[0]):], ", \n"), e.messages[1:]
	}
	if len(left) > 0 {
		return fmt.Errorf("%w: %.100q", errDiffers, left)
	}
	return nil
}

// end fails if messages are missing.
func (e *expected) end() error {
	if len(e.rest) > 0 || len(e.messages) > 0 {
		return fmt.Errorf("%w: the end is missing", errDiffers)
	}
	return nil
}

// get gives the body of a successful response to consume. It asks for no compression.
func get(ctx context.Context, url, target string, consume func(*http.Response) error) error {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, url+wire.Path(target), nil)
	if err != nil {
		return err
	}
	request.Header.Set("Accept-Encoding", "identity")
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return fmt.Errorf("GET %s: %s", target, response.Status)
	}
	return consume(response)
}

// page reads a JSON or binary stream with one GET.
func page(target string, messages [][]byte) reader {
	return func(ctx context.Context, url string) error {
		want := expected{messages: messages}
		return get(ctx, url, target, func(response *http.Response) error {
			if response.Header.Get("Content-Type") == wire.ContentType {
				_, err := io.CopyBuffer(&want, response.Body, make([]byte, 256<<10))
				return errors.Join(err, want.end())
			}
			body, err := io.ReadAll(response.Body)
			return errors.Join(err, want.array(body), want.end())
		})
	}
}

// bootstrap reads a stream's snapshot and later messages.
func bootstrap(name string, parts [][]byte) reader {
	return func(ctx context.Context, url string) error {
		want := expected{messages: parts}
		return get(ctx, url, "__ds/bootstrap/"+name, func(response *http.Response) error {
			_, parameters, err := mime.ParseMediaType(response.Header.Get("Content-Type"))
			body, buffer := multipart.NewReader(response.Body, parameters["boundary"]), make([]byte, 4<<10)
			for part := (*multipart.Part)(nil); err == nil; {
				if part, err = body.NextPart(); err == nil {
					_, err = io.CopyBuffer(&want, part, buffer)
				}
			}
			if err != io.EOF {
				return err
			}
			return want.end()
		})
	}
}

// events reads a JSON stream by SSE until it is up to date.
func events(name string, messages [][]byte) reader {
	return func(ctx context.Context, url string) error {
		tail, err := wire.New(url).Follow(ctx, name, "-1")
		if err != nil {
			return err
		}
		defer tail.Close()
		for want := (expected{messages: messages}); ; {
			batch, err := tail.Next()
			if err := errors.Join(err, want.array(batch.Data)); err != nil {
				return err
			}
			if batch.UpToDate {
				return want.end()
			}
		}
	}
}

// inbox follows JSON streams in one request until all are up to date.
func inbox(streams map[string][][]byte) reader {
	return func(ctx context.Context, url string) error {
		var list []wire.Wanted
		missing := map[string]*expected{}
		for name, messages := range streams {
			list, missing[name] = append(list, wire.Wanted{Stream: name, Offset: "-1"}), &expected{messages: messages}
		}
		reports, err := wire.New(url).FollowList(ctx, list)
		if err != nil {
			return err
		}
		defer reports.Close()
		for len(missing) > 0 {
			report, err := reports.Next()
			if err != nil {
				return err
			}
			for _, message := range report.Messages {
				want := missing[report.Stream]
				if want == nil || want.array(message) != nil {
					return fmt.Errorf("%w: %s has %s", errDiffers, report.Stream, message)
				}
			}
			if want := missing[report.Stream]; want != nil && report.UpToDate {
				if err := want.end(); err != nil {
					return err
				}
				delete(missing, report.Stream)
			}
		}
		return nil
	}
}

// together runs readers at once.
func together(readers ...reader) reader {
	return func(ctx context.Context, url string) error {
		var running sync.WaitGroup
		errs := make([]error, len(readers))
		for i, read := range readers {
			running.Go(func() { errs[i] = read(ctx, url) })
		}
		running.Wait()
		return errors.Join(errs...)
	}
}
