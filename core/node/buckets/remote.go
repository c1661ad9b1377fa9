package buckets

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"slices"
	"sync/atomic"
	"time"

	"ursula/core/base/ask"
	"ursula/core/base/quota"
	"ursula/core/base/rpc"
	"ursula/core/store"
	"ursula/core/store/namespace"
	"ursula/core/stream"
)

// Edges may neither read nor write metadata, because the admin secret is there too. So an edge
// names a whole operation on buckets, and any member carries it out as for a client of its own. The
// edge has consulted its access policy before.

type operation string

const (
	create    operation = "create"
	configure operation = "configure"
	get       operation = "get"
	remove    operation = "delete"
	list      operation = "list"
	open      operation = "open"
	usage     operation = "usage"
	streams   operation = "streams"
	charges   operation = "charges"
)

// request is the payload of a call, in JSON (docs/internals/formats/forward.md).
type request struct {
	Operation operation          `json:"operation"`
	Bucket    string             `json:"bucket,omitempty"`  // list begins after it
	Settings  namespace.Settings `json:"settings,omitzero"` // settings of a new bucket
	Patch     json.RawMessage    `json:"patch,omitempty"`   // changes to the settings
	// Stream is the stream to open, or after which streams are listed.
	Stream    stream.Name      `json:"stream,omitempty"`
	Prefix    string           `json:"prefix,omitempty"`
	Limit     int              `json:"limit,omitempty"`
	Selection stream.Selection `json:"selection,omitempty"`
	// ChangedAfter makes list a Service.Refresh.
	ChangedAfter *stream.MetadataStamp `json:"changed_after,omitempty"`
}

// answer is the response to a call, in JSON.
type answer struct {
	Refusal string              `json:"refusal,omitempty"`
	Buckets []bucket            `json:"buckets,omitempty"`
	Usage   *stream.BucketUsage `json:"usage,omitempty"`
	Streams []stream.Info       `json:"streams,omitempty"`
	More    bool                `json:"more,omitempty"`

	// Stamp confirms request.ChangedAfter. These fields are those of namespace.Changes.
	Stamp   *stream.MetadataStamp `json:"stamp,omitempty"`
	Partial bool                  `json:"partial,omitempty"`
	Deleted []string              `json:"deleted,omitempty"`
}

// bucket is the part of a bucket's metadata entry that edges may see.
type bucket struct {
	Name     string             `json:"name"`
	Created  int64              `json:"created"`
	Settings namespace.Settings `json:"settings,omitzero"`
}

// refusals maps wire codes to the errors that errors.Is still matches on the edge. After any other
// error, the outcome is unknown.
func refusals() map[string]error {
	return map[string]error{
		"bucket-not-found": stream.ErrNoBucket,
		"bucket-not-empty": stream.ErrBucketNotEmpty,
		"bucket-exists":    namespace.ErrExists,
		"too-many-buckets": namespace.ErrTooMany,
		"bucket-in-use":    namespace.ErrInUse,
		"invalid-settings": namespace.ErrSettings,
	}
}

const (
	maxListedStreams = 1000
	// listedBytes estimates the memory of a listed stream, from its lookup to its JSON.
	listedBytes = 2 << 10
)

// Answer executes the operation that the payload of a call names. After an error, the outcome is
// unknown. A listing of streams first waits for its memory in listings.
func Answer(ctx context.Context, b Service, listings *quota.Queue, payload []byte) ([]byte, error) {
	var r request
	if err := json.Unmarshal(payload, &r); err != nil {
		return nil, fmt.Errorf("operation on buckets: %w", err)
	}
	if r.Operation == streams || r.Operation == charges {
		r.Limit = min(max(r.Limit, 0), maxListedStreams)
		bytes := int64(r.Limit) * listedBytes
		if err := listings.Acquire(ctx, bytes); err != nil {
			return nil, err
		}
		defer listings.Release(bytes)
	}
	a, err := r.execute(ctx, b)
	for code, refusal := range refusals() {
		if errors.Is(err, refusal) {
			a, err = answer{Refusal: code}, nil
		}
	}
	if err != nil {
		return nil, err
	}
	return json.Marshal(&a)
}

func (r *request) execute(ctx context.Context, b Service) (a answer, err error) {
	var found []namespace.Bucket
	switch r.Operation {
	case create:
		err = b.Create(ctx, r.Bucket, r.Settings)
	case configure:
		found = []namespace.Bucket{{Name: r.Bucket}}
		found[0].Settings, err = b.Configure(ctx, r.Bucket, r.Patch)
	case get:
		found = make([]namespace.Bucket, 1)
		found[0], err = b.Get(ctx, r.Bucket)
	case remove:
		err = b.Delete(ctx, r.Bucket)
	case list:
		if r.ChangedAfter == nil {
			found, err = b.List(ctx, r.Prefix, r.Bucket, cmp.Or(max(r.Limit, 0), math.MaxInt32))
			break
		}
		var changes namespace.Changes
		changes, err = b.Refresh(ctx, *r.ChangedAfter)
		found, a.Stamp, a.Partial, a.Deleted = changes.Buckets, &changes.Stamp, changes.Partial, changes.Deleted
	case open:
		err = b.Open(ctx, r.Stream)
	case usage:
		a.Usage = new(stream.BucketUsage)
		*a.Usage, err = b.Usage(ctx, r.Bucket)
	case streams:
		a.Streams, a.More, err = b.Streams(ctx, r.Prefix, r.Stream, r.Limit)
	case charges:
		if r.Selection != stream.AllCharged && r.Selection != stream.PinnedDeleted {
			return a, fmt.Errorf("unknown selection of streams: %.20q", r.Selection)
		}
		a.Streams, a.More, err = b.Charges(ctx, r.Selection, r.Prefix, r.Stream, r.Limit)
	default:
		err = fmt.Errorf("unknown operation on buckets: %.20q", r.Operation)
	}
	for _, one := range found {
		a.Buckets = append(a.Buckets, bucket{one.Name, one.Created, one.Settings})
	}
	return a, err
}

// Client is the Service of an edge, and forwards operations to members. If an outcome is unknown,
// the error wraps store.ErrUnavailable.
type Client struct {
	members func() []string
	leader  func() string
	call    func(ctx context.Context, member string, payload []byte) ([]byte, error)
	next    atomic.Uint32 // selects the member for the next call
}

var _ Service = (*Client)(nil)

// NewClient returns a client of the current members. It first asks the one that leader returns, if
// any: leaders are healthy, and the leader of group 0 has the buckets' entries. call returns the
// result of Answer on that member, or rpc.ErrUnreachable.
func NewClient(members func() []string, leader func() string, call func(ctx context.Context, member string, payload []byte) ([]byte, error)) *Client {
	return &Client{members: members, leader: leader, call: call}
}

var errUnanswered = store.Unavailable("no node has confirmed the operation on buckets")

// ask tries the members in turn until one answers. A create, configure or delete is delivered at
// most once: a retry could report a conflict with its own first attempt, or undo another client's
// later change.
func (c *Client) ask(ctx context.Context, r request) (answer, error) {
	payload, err := json.Marshal(&r)
	if err != nil {
		return answer{}, fmt.Errorf("operation on buckets: %w", err)
	}
	members := c.members()
	next := int(c.next.Load())
	if i := slices.Index(members, c.leader()); i >= 0 {
		next = i
	}
	once, patience := r.Operation == create || r.Operation == configure || r.Operation == remove, ask.HedgeDelay
	if once {
		patience = ask.OneAtATime
	}
	ctx, cancel := context.WithTimeout(ctx, operationTimeout)
	defer cancel()
	answers, failures := make([]answer, len(members)), make([]error, len(members))
	i := ask.First(ctx, patience, len(members), func(ctx context.Context, i int) bool {
		answers[i], failures[i] = c.askOne(ctx, members[(next+i)%len(members)], payload)
		if failures[i] != nil {
			c.next.Store(uint32((next + i + 1) % len(members)))
		}
		return failures[i] == nil || once && !errors.Is(failures[i], rpc.ErrUnreachable)
	})
	if i == ask.Nobody || failures[i] != nil {
		return answer{}, errUnanswered
	}
	c.next.Store(uint32((next + i) % len(members)))
	return answers[i], refusals()[answers[i].Refusal]
}

// operationTimeout is longer than a member works on any operation: a deletion may wait for the copy
// of a fork.
const operationTimeout = 50 * time.Second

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

// Create implements Service.
func (c *Client) Create(ctx context.Context, bucket string, s namespace.Settings) error {
	_, err := c.ask(ctx, request{Operation: create, Bucket: bucket, Settings: s})
	return err
}

// Configure implements Service.
func (c *Client) Configure(ctx context.Context, bucket string, patch []byte) (namespace.Settings, error) {
	if s, err := (namespace.Settings{}).Merge(patch); err != nil {
		return s, err // the error says what is wrong
	}
	b, err := c.bucket(ctx, request{Operation: configure, Bucket: bucket, Patch: patch})
	return b.Settings, err
}

// Get implements Service. It returns the name, the time of creation and the settings.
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

// Delete implements Service.
func (c *Client) Delete(ctx context.Context, bucket string) error {
	_, err := c.ask(ctx, request{Operation: remove, Bucket: bucket})
	return err
}

// List implements Service. It returns what Get does.
func (c *Client) List(ctx context.Context, prefix, after string, limit int) ([]namespace.Bucket, error) {
	return c.buckets(ctx, request{Operation: list, Prefix: prefix, Bucket: after, Limit: limit})
}

// Refresh implements Service. It returns of each bucket what Get does.
func (c *Client) Refresh(ctx context.Context, after stream.MetadataStamp) (namespace.Changes, error) {
	a, err := c.ask(ctx, request{Operation: list, ChangedAfter: &after})
	if err == nil && a.Stamp == nil {
		err = errUnanswered
	}
	if err != nil {
		return namespace.Changes{}, err
	}
	return namespace.Changes{Stamp: *a.Stamp, Partial: a.Partial, Buckets: a.buckets(), Deleted: a.Deleted}, nil
}

func (c *Client) buckets(ctx context.Context, r request) ([]namespace.Bucket, error) {
	a, err := c.ask(ctx, r)
	return a.buckets(), err
}

func (a answer) buckets() []namespace.Bucket {
	found := make([]namespace.Bucket, len(a.Buckets))
	for i, b := range a.Buckets {
		found[i] = namespace.Bucket{Name: b.Name, Created: b.Created, Settings: b.Settings}
	}
	return found
}

// Open implements Service.
func (c *Client) Open(ctx context.Context, name stream.Name) error {
	_, err := c.ask(ctx, request{Operation: open, Stream: name})
	return err
}

// Usage implements Service.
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

// Streams implements Service. It returns at most 1000.
func (c *Client) Streams(ctx context.Context, prefix string, after stream.Name, limit int) ([]stream.Info, bool, error) {
	a, err := c.ask(ctx, request{Operation: streams, Prefix: prefix, Stream: after, Limit: limit})
	return a.Streams, a.More, err
}

// Charges implements Service. It returns at most 1000.
func (c *Client) Charges(ctx context.Context, which stream.Selection, prefix string, after stream.Name, limit int) ([]stream.Info, bool, error) {
	a, err := c.ask(ctx, request{Operation: charges, Selection: which, Prefix: prefix, Stream: after, Limit: limit})
	return a.Streams, a.More, err
}
