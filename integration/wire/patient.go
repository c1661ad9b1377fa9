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
	// rest is the pause before the next attempt.
	rest = 50 * time.Millisecond
)

// Patient is a Client that repeats what a server answers with 503. Groups change their leaders while the machine is busy, and then a
// server may not know what came of a request. It is for tests that take no node away and look at something else.
type Patient struct{ *Client }

// NewPatient is New for a Patient.
func NewPatient(base string) Patient { return Patient{New(base)} }

// Create makes a stream. Its status is 200, and not 201, if an attempt without an answer had made it.
func (c Patient) Create(ctx context.Context, stream string, body []byte, fields ...Field) (Reply, error) {
	return persist(func() (Reply, error) { return c.Client.Create(ctx, stream, body, fields...) })
}

// Append adds body to a stream once: it has a producer of its own.
func (c Patient) Append(ctx context.Context, stream string, body []byte, fields ...Field) (Reply, error) {
	fields = slices.Concat(Producer(rand.Text(), 0, 0), fields)
	return persist(func() (Reply, error) { return c.Client.Append(ctx, stream, body, fields...) })
}

// Delete removes a stream. An attempt without an answer may have done so, and then it is gone.
func (c Patient) Delete(ctx context.Context, stream string) (Reply, error) {
	attempts := 0
	reply, err := persist(func() (Reply, error) {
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
	return persist(func() (Reply, error) { return c.Client.Read(ctx, stream, offset) })
}

// ReadAll reads a stream page by page.
func (c Patient) ReadAll(ctx context.Context, stream string) (Reply, error) {
	return persist(func() (Reply, error) { return c.Client.ReadAll(ctx, stream) })
}

// Do sends any request that is safe to repeat.
func (c Patient) Do(ctx context.Context, method, target string, body []byte, fields ...Field) (Reply, error) {
	return persist(func() (Reply, error) { return c.Client.Do(ctx, method, target, body, fields...) })
}

// Send sends a request that no method here makes, as a Patient does. Its body must be one that net/http can read again.
func Send(r *http.Request) (Reply, error) {
	return persist(func() (Reply, error) {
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

// persist sends a request until it is answered with something else than 503, for a minute.
func persist(request func() (Reply, error)) (Reply, error) {
	for end := time.Now().Add(timeout); ; time.Sleep(rest) {
		reply, err := request()
		if err != nil || reply.Status != http.StatusServiceUnavailable || time.Now().After(end) {
			return reply, err
		}
	}
}
