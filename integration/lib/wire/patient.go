package wire

import (
	"context"
	"crypto/rand"
	"io"
	"net/http"
	"slices"
	"time"
)

const (
	// timeout is how long a request is repeated.
	timeout = time.Minute
	// retryPause is the pause before the next attempt.
	retryPause = 50 * time.Millisecond
)

// Patient is a Client that retries on 503. On a busy machine leaders change, which can leave a
// request's outcome unknown. It is for tests that stop no node and do not test availability.
type Patient struct{ *Client }

// NewPatient is New for a Patient.
func NewPatient(base string) Patient { return Patient{New(base)} }

// Create creates a stream. The status is 200 instead of 201 if an earlier attempt created it.
func (c Patient) Create(ctx context.Context, stream string, body []byte, fields ...Field) (Reply, error) {
	return retry(func() (Reply, error) { return c.Client.Create(ctx, stream, body, fields...) })
}

// Append appends body exactly once, using a new producer id.
func (c Patient) Append(ctx context.Context, stream string, body []byte, fields ...Field) (Reply, error) {
	fields = slices.Concat(Producer(rand.Text(), 0, 0), fields)
	return retry(func() (Reply, error) { return c.Client.Append(ctx, stream, body, fields...) })
}

// Delete deletes a stream. A retry that finds it gone returns 204, since an earlier attempt may
// have deleted it.
func (c Patient) Delete(ctx context.Context, stream string) (Reply, error) {
	attempts := 0
	reply, err := retry(func() (Reply, error) {
		attempts++
		return c.Client.Delete(ctx, stream)
	})
	if err == nil && attempts > 1 && reply.Gone() {
		reply.Status = http.StatusNoContent
	}
	return reply, err
}

// Read asks for one page from offset on.
func (c Patient) Read(ctx context.Context, stream, offset string) (Reply, error) {
	return retry(func() (Reply, error) { return c.Client.Read(ctx, stream, offset) })
}

// ReadAll reads a stream page by page.
func (c Patient) ReadAll(ctx context.Context, stream string) (Reply, error) {
	return retry(func() (Reply, error) { return c.Client.ReadAll(ctx, stream) })
}

// Do sends any request that is safe to repeat.
func (c Patient) Do(ctx context.Context, method, target string, body []byte, fields ...Field) (Reply, error) {
	return retry(func() (Reply, error) { return c.Client.Do(ctx, method, target, body, fields...) })
}

// Send sends an arbitrary request with the retries of a Patient. A request with a body must have
// GetBody.
func Send(r *http.Request) (Reply, error) {
	return retry(func() (Reply, error) {
		attempt := r.Clone(r.Context())
		if r.GetBody != nil {
			body, err := r.GetBody()
			if err != nil {
				return Reply{}, err
			}
			attempt.Body = body
		}
		response, err := http.DefaultClient.Do(attempt)
		if err != nil {
			return Reply{}, err
		}
		defer response.Body.Close()
		content, err := io.ReadAll(response.Body)
		return Reply{Status: response.StatusCode, Header: response.Header, Body: content}, err
	})
}

// retry retries a request on 503, until timeout.
func retry(request func() (Reply, error)) (Reply, error) {
	for end := time.Now().Add(timeout); ; time.Sleep(retryPause) {
		reply, err := request()
		if err != nil || reply.Status != http.StatusServiceUnavailable || time.Now().After(end) {
			return reply, err
		}
	}
}
