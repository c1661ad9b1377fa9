// Package buckets implements tenants' buckets on top of a node's groups.
//
// A Service creates, configures, lists and deletes buckets: a member does so itself, and an edge
// asks a member (Client, Answer). A Policy applies the buckets' settings to commands, and Retention
// trims their streams. Package namespace has the rules; this package connects them to groups.
//
// The package does not know how calls travel, or who may do what.
package buckets

import (
	"cmp"
	"context"
	"sync"

	"ursula/core/node/replica"
	"ursula/core/replication/forward"
	"ursula/core/store"
	"ursula/core/store/namespace"
	"ursula/core/stream"
)

// Service is the buckets of a cluster. Errors are those of namespace.Registry, or mean that the
// outcome is unknown. The methods may be called concurrently.
type Service interface {
	Create(ctx context.Context, bucket string, s namespace.Settings) error
	// Configure changes the settings of a bucket by a JSON merge patch, and returns the result.
	Configure(ctx context.Context, bucket string, patch []byte) (namespace.Settings, error)
	Get(ctx context.Context, bucket string) (namespace.Bucket, error)
	Delete(ctx context.Context, bucket string) error
	// List returns at most limit buckets whose names begin with a prefix and come after a name, in
	// order.
	List(ctx context.Context, prefix, after string, limit int) ([]namespace.Bucket, error)
	// Refresh returns the changes of all buckets after the stamp of its previous result.
	Refresh(ctx context.Context, after stream.MetadataStamp) (namespace.Changes, error)
	// Open lifts the creation fence of a stream's bucket in the stream's group.
	Open(ctx context.Context, name stream.Name) error
	// Usage sums what a bucket has in all groups. The groups are not asked at one instant.
	Usage(ctx context.Context, bucket string) (stream.BucketUsage, error)
	// Streams returns at most limit streams whose names begin with a prefix and come after a name,
	// in order, and whether there are more. A stream that is created or deleted meanwhile may be
	// missing; any other is listed once.
	Streams(ctx context.Context, prefix string, after stream.Name, limit int) (found []stream.Info, more bool, err error)
	// Charges is like Streams, but returns the selected streams, each with its Info.Charge. A page
	// may end before limit, but is empty only if there are no more.
	Charges(ctx context.Context, which stream.Selection, prefix string, after stream.Name, limit int) (found []stream.Info, more bool, err error)
}

// Proposer sends commands to a group's leader, and follows splits.
type Proposer interface {
	// Propose returns the command's own refusal in Result.Err.
	Propose(ctx context.Context, group uint32, c *stream.Command) (stream.Result, error)
	// Do is like Propose, but returns a refusal as its error.
	Do(ctx context.Context, group uint32, c *stream.Command) error
}

// Cluster implements namespace.Cluster.
type Cluster struct {
	Groups   *replica.Set
	Proposer Proposer
	Policy   *Policy // learns of each change that this node makes
	Clock    func() int64
}

// Now implements namespace.Cluster.
func (c Cluster) Now() int64 { return c.Clock() }

// Entry implements namespace.Cluster.
func (c Cluster) Entry(ctx context.Context, key string) (namespace.Entry, error) {
	e, err := c.Groups.Entry(ctx, replica.MetadataGroup, "", key)
	return namespace.Entry(e), err
}

// Entries implements namespace.Cluster.
func (c Cluster) Entries(ctx context.Context, q namespace.Query) (namespace.Listing, error) {
	listed, err := c.Groups.List(ctx, replica.MetadataGroup, forward.List{
		Metadata:      true,
		Prefix:        q.Prefix,
		MetadataAfter: q.ChangedAfter,
		AfterKey:      q.AfterKey,
		MaxEntries:    q.Limit,
	})
	listing := namespace.Listing{Stamp: listed.MetadataStamp, Partial: listed.Partial}
	for _, e := range listed.Metadata {
		listing.Entries = append(listing.Entries, namespace.Entry(e))
	}
	return listing, err
}

var errIncomplete = store.Unavailable("a member has sent an incomplete answer")

// Count implements namespace.Cluster.
func (c Cluster) Count(ctx context.Context, prefix string) (int, error) {
	listed, err := c.Groups.List(ctx, replica.MetadataGroup, forward.List{Metadata: true, Prefix: prefix, Count: true})
	if listed.Count == nil {
		return 0, cmp.Or(err, errIncomplete)
	}
	return *listed.Count, err
}

// Replace implements namespace.Cluster. This node knows the new settings when it returns, and the
// others soon after.
func (c Cluster) Replace(
	ctx context.Context, key string, version uint64, value []byte, further ...stream.MetadataCheck,
) error {
	err := c.Proposer.Do(ctx, replica.MetadataGroup, &stream.Command{Op: stream.OpMetadata, Metadata: &stream.MetadataBatch{
		Checks: append([]stream.MetadataCheck{{Key: key, Version: version}}, further...),
		Sets:   []stream.MetadataSet{{Key: key, Value: value}, {Key: namespace.ChangedKey, Value: []byte("changed")}},
	}})
	if err == nil {
		// If this fails, the node still follows namespace.ChangedKey.
		_ = c.Policy.refresh(context.WithoutCancel(ctx))
	}
	return replica.Unavailable(err)
}

// Apply implements namespace.Cluster.
func (c Cluster) Apply(ctx context.Context, command stream.Command) (epoch uint64, err error) {
	var mu sync.Mutex
	propose := func(ctx context.Context, id uint32) error {
		one := command
		r, err := replica.Answer(c.Proposer.Propose(ctx, id, &one))
		mu.Lock()
		defer mu.Unlock()
		epoch = max(epoch, r.Next.Position)
		return err
	}
	if command.Name != "" {
		err = propose(ctx, c.Groups.GroupOf(command.Name))
	} else {
		err = c.Groups.ForAll(ctx, propose) // a split copies the creation fence
	}
	return epoch, err
}

// Local is the Service of a member or a standalone node.
type Local struct {
	namespace.Registry
	Groups *replica.Set
}

// Configure implements Service.
func (l Local) Configure(ctx context.Context, name string, patch []byte) (namespace.Settings, error) {
	if name == stream.DefaultBucket {
		return l.configureBuiltIn(ctx, patch)
	}
	return l.Registry.Configure(ctx, name, patch)
}

// configureBuiltIn marks all groups before the built-in bucket gets its first settings. An unmarked
// group creates streams in that bucket without asking group 0.
func (l Local) configureBuiltIn(ctx context.Context, patch []byte) (namespace.Settings, error) {
	return l.Change(ctx, stream.DefaultBucket, func(old namespace.Settings) (namespace.Settings, error) {
		next, err := old.Merge(patch)
		if err == nil && old == (namespace.Settings{}) && next != old {
			_, err = l.Cluster.Apply(ctx, stream.Command{Op: stream.OpMetadata, Metadata: &stream.MetadataBatch{
				Sets: []stream.MetadataSet{{Key: stream.BuiltInConfigured, Value: []byte("configured")}},
			}})
		}
		return next, err
	})
}

// Usage implements Service.
func (l Local) Usage(ctx context.Context, bucket string) (all stream.BucketUsage, err error) {
	err = askAll(ctx, l.Groups, forward.List{Bucket: bucket}, func(listed forward.Listed) error {
		if listed.Usage == nil {
			return errIncomplete
		}
		all.Add(*listed.Usage)
		return nil
	})
	return all, err
}

// Streams implements Service.
func (l Local) Streams(ctx context.Context, prefix string, after stream.Name, limit int) ([]stream.Info, bool, error) {
	return NewListing(l.Groups, prefix, after, limit).Run(ctx)
}

// askAll sends a query to all groups, including the children of concurrent splits. It calls add
// with one answer at a time.
func askAll(ctx context.Context, groups *replica.Set, query forward.List, add func(forward.Listed) error) error {
	var mu sync.Mutex
	return groups.Walk(ctx, func(ctx context.Context, id uint32) ([]uint32, error) {
		listed, err := groups.List(ctx, id, query)
		if err != nil {
			return nil, err
		}
		mu.Lock()
		defer mu.Unlock()
		return listed.Children, add(listed)
	})
}
