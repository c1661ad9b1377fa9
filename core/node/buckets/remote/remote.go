// Package remote has a member of the cluster carry out operations on buckets for an edge.
//
// Which buckets there are is metadata. Edges may neither read nor write that, because the admin secret is there, too. So an edge
// names a whole operation, and any member carries it out as for a client of its own. What this package offers is all
// that edges can do with buckets.
//
// The package does not know how calls travel, or who may do what: the edge has asked its access policy before.
package remote

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"

	"ursula/core/store/namespace"
	"ursula/core/stream"
)

// Buckets are the buckets of a cluster, and what is in them. Errors are those of namespace.Registry, or mean that the
// outcome is not known. The methods may be called concurrently.
type Buckets interface {
	Create(ctx context.Context, bucket string, s namespace.Settings) error
	// Configure changes the settings of a bucket by a JSON merge patch, and returns all.
	Configure(ctx context.Context, bucket string, patch []byte) (namespace.Settings, error)
	Get(ctx context.Context, bucket string) (namespace.Bucket, error)
	Delete(ctx context.Context, bucket string) error
	// List returns the buckets whose names begin with a prefix, in order.
	List(ctx context.Context, prefix string) ([]namespace.Bucket, error)
	// Refresh returns all buckets by name, given those that it returned before.
	Refresh(ctx context.Context, known map[string]namespace.Bucket) (map[string]namespace.Bucket, error)
	// Open is needed before the first stream of a bucket can be made in its group.
	Open(ctx context.Context, name stream.Name) error
	Usage(ctx context.Context, bucket string) (stream.BucketUsage, error)
	// Streams returns at most limit streams whose names begin with a prefix and come after a name, in order, and
	// whether there are more.
	Streams(ctx context.Context, prefix string, after stream.Name, limit int) (found []stream.Info, more bool, err error)
}

// operation says what a request is about.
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
)

// request is the payload of a call, in JSON (docs/formats/forward.md).
type request struct {
	Operation operation          `json:"operation"`
	Bucket    string             `json:"bucket,omitempty"`
	Settings  namespace.Settings `json:"settings,omitzero"` // to create the bucket with
	Patch     json.RawMessage    `json:"patch,omitempty"`   // of settings
	Stream    stream.Name        `json:"stream,omitempty"`  // to open, or after which streams are listed
	Prefix    string             `json:"prefix,omitempty"`
	Limit     int                `json:"limit,omitempty"`
}

// answer is the answer to a call, in JSON.
type answer struct {
	Refusal string              `json:"refusal,omitempty"`
	Buckets []bucket            `json:"buckets,omitempty"`
	Usage   *stream.BucketUsage `json:"usage,omitempty"`
	Streams []stream.Info       `json:"streams,omitempty"`
	More    bool                `json:"more,omitempty"`
}

// bucket is what edges get to know of a bucket's metadata entry.
type bucket struct {
	Name     string             `json:"name"`
	Created  int64              `json:"created"`
	Settings namespace.Settings `json:"settings,omitzero"`
}

// refusals are the errors that keep their identity. After any other one the outcome is not known.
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

// mostStreams bounds the streams of an answer.
const mostStreams = 1000

// Answer carries out the operation that the payload of a call names. After an error the outcome is not known.
func Answer(ctx context.Context, b Buckets, payload []byte) ([]byte, error) {
	var r request
	if err := json.Unmarshal(payload, &r); err != nil {
		return nil, fmt.Errorf("operation on buckets: %w", err)
	}
	a, err := r.carryOut(ctx, b)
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

func (r *request) carryOut(ctx context.Context, b Buckets) (a answer, err error) {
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
		found, err = b.List(ctx, r.Prefix)
	case open:
		err = b.Open(ctx, r.Stream)
	case usage:
		a.Usage = new(stream.BucketUsage)
		*a.Usage, err = b.Usage(ctx, r.Bucket)
	case streams:
		a.Streams, a.More, err = b.Streams(ctx, r.Prefix, r.Stream, min(max(r.Limit, 0), mostStreams))
	default:
		err = fmt.Errorf("unknown operation on buckets: %.20q", r.Operation)
	}
	for _, one := range found {
		a.Buckets = append(a.Buckets, bucket{one.Name, one.Created, one.Settings})
	}
	return a, err
}
