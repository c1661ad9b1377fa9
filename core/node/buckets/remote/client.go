package remote

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"sync/atomic"

	"ursula/core/base/rpc"

	"ursula/core/store"
	"ursula/core/store/namespace"
	"ursula/core/stream"
)

// Client has members carry out operations. Errors are those of Buckets; if the outcome is not known, they wrap
// store.ErrUnavailable.
type Client struct {
	members func() []string
	call    func(ctx context.Context, member string, payload []byte) ([]byte, error)
	failed  atomic.Uint32 // calls: the next one goes to another member
}

var _ Buckets = (*Client)(nil)

// NewClient returns a client of the members of the moment. call returns what Answer returns there, or rpc.ErrUnreachable.
func NewClient(members func() []string, call func(ctx context.Context, member string, payload []byte) ([]byte, error)) *Client {
	return &Client{members: members, call: call}
}

var errUnanswered = fmt.Errorf("%w: no node has confirmed the operation on buckets", store.ErrUnavailable)

// ask has one member after the other carry out a request until one answers. Buckets are created, configured and deleted once: a member
// that is asked after another one might tell the client that somebody else had done it, or undo what somebody else has done since.
func (c *Client) ask(ctx context.Context, r request) (answer, error) {
	payload, err := json.Marshal(&r)
	if err != nil {
		return answer{}, fmt.Errorf("operation on buckets: %w", err)
	}
	members := c.members()
	for range members {
		failed := c.failed.Load()
		a, err := c.askOne(ctx, members[int(failed)%len(members)], payload)
		if err == nil {
			return a, refusals()[a.Refusal]
		}
		c.failed.CompareAndSwap(failed, failed+1)
		once := r.Operation == create || r.Operation == configure || r.Operation == remove
		if once && !errors.Is(err, rpc.ErrUnreachable) || ctx.Err() != nil {
			break
		}
	}
	return answer{}, errUnanswered
}

func (c *Client) askOne(ctx context.Context, member string, payload []byte) (a answer, err error) {
	text, err := c.call(ctx, member, payload)
	if err != nil {
		return a, err
	}
	if err = json.Unmarshal(text, &a); err == nil && a.Refusal != "" && refusals()[a.Refusal] == nil {
		err = fmt.Errorf("unknown refusal: %.20q", a.Refusal)
	}
	return a, err
}

// Create implements Buckets.
func (c *Client) Create(ctx context.Context, bucket string, s namespace.Settings) error {
	_, err := c.ask(ctx, request{Operation: create, Bucket: bucket, Settings: s})
	return err
}

// Configure implements Buckets.
func (c *Client) Configure(ctx context.Context, bucket string, patch []byte) (namespace.Settings, error) {
	if s, err := (namespace.Settings{}).Merge(patch); err != nil {
		return s, err // which says what is wrong
	}
	b, err := c.bucket(ctx, request{Operation: configure, Bucket: bucket, Patch: patch})
	return b.Settings, err
}

// Get implements Buckets. It returns the name, the time of creation and the settings.
func (c *Client) Get(ctx context.Context, bucket string) (namespace.Bucket, error) {
	return c.bucket(ctx, request{Operation: get, Bucket: bucket})
}

func (c *Client) bucket(ctx context.Context, r request) (namespace.Bucket, error) {
	found, err := c.buckets(ctx, r)
	if err == nil && len(found) != 1 {
		err = errUnanswered
	}
	if err != nil {
		return namespace.Bucket{}, err
	}
	return found[0], nil
}

// Delete implements Buckets.
func (c *Client) Delete(ctx context.Context, bucket string) error {
	_, err := c.ask(ctx, request{Operation: remove, Bucket: bucket})
	return err
}

// List implements Buckets. It returns what Get does.
func (c *Client) List(ctx context.Context, prefix string) ([]namespace.Bucket, error) {
	return c.buckets(ctx, request{Operation: list, Prefix: prefix})
}

// Refresh implements Buckets.
func (c *Client) Refresh(ctx context.Context, _ map[string]namespace.Bucket) (map[string]namespace.Bucket, error) {
	all, err := c.List(ctx, "")
	if err != nil {
		return nil, err
	}
	switch builtIn, err := c.Get(ctx, stream.DefaultBucket); {
	case errors.Is(err, stream.ErrNoBucket): // the member runs release 070537e, so there are no settings yet
	case err != nil:
		return nil, err
	case builtIn.Settings != namespace.Settings{}:
		all = append(all, builtIn)
	}
	now := make(map[string]namespace.Bucket, len(all))
	for _, b := range all {
		now[b.Name] = b
	}
	return now, nil
}

func (c *Client) buckets(ctx context.Context, r request) ([]namespace.Bucket, error) {
	a, err := c.ask(ctx, r)
	found := make([]namespace.Bucket, len(a.Buckets))
	for i, b := range a.Buckets {
		found[i] = namespace.Bucket{Name: b.Name, Created: b.Created, Settings: b.Settings}
	}
	return found, err
}

// Open implements Buckets.
func (c *Client) Open(ctx context.Context, name stream.Name) error {
	_, err := c.ask(ctx, request{Operation: open, Stream: name})
	return err
}

// Usage implements Buckets.
func (c *Client) Usage(ctx context.Context, bucket string) (stream.BucketUsage, error) {
	a, err := c.ask(ctx, request{Operation: usage, Bucket: bucket})
	if err == nil && a.Usage == nil {
		err = errUnanswered
	}
	if err != nil {
		return stream.BucketUsage{}, err
	}
	return *a.Usage, nil
}

// Streams implements Buckets. It returns at most 1000.
func (c *Client) Streams(ctx context.Context, prefix string, after stream.Name, limit int) ([]stream.Info, bool, error) {
	a, err := c.ask(ctx, request{Operation: streams, Prefix: prefix, Stream: after, Limit: limit})
	return a.Streams, a.More, err
}
