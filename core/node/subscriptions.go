package node

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"ursula/core/node/buckets"
	"ursula/core/node/replica"
	"ursula/core/replication/forward"
	"ursula/core/replication/group"
	"ursula/core/store"
	"ursula/core/store/namespace"
	"ursula/core/stream"
	"ursula/core/subscription"
	"ursula/core/subscription/wake"
)

// subscriptionMetadata implements subscription.Metadata.
type subscriptionMetadata struct {
	groups   *replica.Set
	proposer *proposer
	memory   *memory
	policy   *buckets.Policy
	buckets  buckets.Service
}

// Get implements subscription.Metadata.
func (r subscriptionMetadata) Get(ctx context.Context, home, key string) (value []byte, version uint64, err error) {
	e, err := r.groups.Entry(ctx, r.groups.Map().Home(home), home, key)
	return e.Value, e.Version, err
}

// GetAll implements subscription.Metadata, with one request. A member that ignores the keys returns
// all entries that begin like them.
func (r subscriptionMetadata) GetAll(ctx context.Context, home string, keys []string) ([][]byte, error) {
	if len(keys) == 0 {
		return nil, nil
	}
	q := forward.List{Metadata: true, Home: home, Keys: keys}
	listed, err := r.groups.List(ctx, r.groups.Map().Home(home), q)
	if err != nil {
		return nil, err
	}
	found := make(map[string][]byte, len(keys))
	for _, e := range listed.Metadata {
		found[e.Key] = e.Value
	}
	values := make([][]byte, len(keys))
	for i, key := range keys {
		values[i] = found[key]
	}
	return values, nil
}

// List implements subscription.Metadata.
func (r subscriptionMetadata) List(ctx context.Context, home, prefix string, visit subscription.Visit) error {
	_, err := r.list(ctx, r.groups.Map().Home(home), home, prefix, visit)
	return err
}

// Peek implements subscription.Metadata. A follower would often miss the last commit.
func (r subscriptionMetadata) Peek(home string, read func(subscription.Entries)) {
	if g := r.groups.At(r.groups.CurrentHome(home)); g.Remote == nil && g.Leads() {
		g.View(func(m *stream.Machine) {
			if m.CheckHome(home) == nil {
				read(m)
			}
		})
	}
}

// Term implements subscription.Metadata.
func (r subscriptionMetadata) Term(home string) uint64 {
	return r.groups.Term(r.groups.CurrentHome(home))
}

// ListAll implements subscription.Metadata.
func (r subscriptionMetadata) ListAll(ctx context.Context, prefix string, visit subscription.Visit) error {
	for _, g := range r.groups.All() {
		if !g.Engine.Leads() {
			continue
		}
		if more, err := r.list(ctx, g.ID, "", prefix, visit); !more || err != nil {
			return err
		}
	}
	return nil
}

// ListCluster implements subscription.Metadata.
func (r subscriptionMetadata) ListCluster(ctx context.Context, prefix string, visit subscription.Visit) error {
	var mu sync.Mutex
	more := true
	return r.groups.ForAll(ctx, func(ctx context.Context, id uint32) error {
		_, err := r.list(ctx, id, "", prefix, func(key string, value []byte, version uint64) bool {
			mu.Lock()
			defer mu.Unlock()
			more = more && visit(key, value, version)
			return more
		})
		return err
	})
}

// list copies the entries before it calls visit, which may block.
func (r subscriptionMetadata) list(ctx context.Context, group uint32, home, prefix string, visit subscription.Visit) (more bool, err error) {
	listed, err := r.groups.List(ctx, group, forward.List{Metadata: true, Home: home, Prefix: prefix})
	for _, f := range listed.Metadata {
		if !visit(f.Key, f.Value, f.Version) {
			return false, nil
		}
	}
	return true, err
}

// Commit implements subscription.Metadata.
func (r subscriptionMetadata) Commit(ctx context.Context, home string, batch stream.MetadataBatch) error {
	err := r.proposer.Do(ctx, r.groups.Map().Home(home), &stream.Command{Op: stream.OpMetadata, Metadata: &batch})
	if errors.Is(err, group.ErrNoSpace) && !errors.Is(err, group.ErrUnknownOutcome) {
		// Settling each retry would use up the journal's reserve.
		err = errors.Join(err, subscription.ErrNotCommitted)
	}
	return replica.Unavailable(err)
}

// Settle implements subscription.Metadata. It commits an entry that does nothing, which is possible
// on a full disk too.
func (r subscriptionMetadata) Settle(ctx context.Context, home string) error {
	return replica.Unavailable(r.proposer.Do(ctx, r.groups.CurrentHome(home), &stream.Command{Op: stream.OpSweep}))
}

// Admit implements subscription.Metadata. It reads the settings of a bucket that a client created,
// because this node may not have heard of it yet.
func (r subscriptionMetadata) Admit(ctx context.Context, bucket string, bytes int64) error {
	settings := r.policy.Of(bucket)
	if bucket != stream.DefaultBucket {
		b, err := r.buckets.Get(ctx, bucket)
		if err != nil {
			return err
		}
		settings = b.Settings
	}
	return settings.Admit(r.policy.Used(bucket), namespace.Used{Bytes: bytes})
}

// Memory implements subscription.Metadata.
func (r subscriptionMetadata) Memory(home string) (used, limit int64) {
	return r.used(), r.memory.subscriptionLimit(r.groups.CurrentHome(home))
}

// Stored implements subscription.Metadata.
func (r subscriptionMetadata) Stored(home string) int64 {
	if g := r.groups.At(r.groups.CurrentHome(home)); g.Remote == nil {
		return g.Engine.Replica().MetadataBytes()
	}
	return 0
}

func (r subscriptionMetadata) used() (used int64) {
	for _, g := range r.groups.All() {
		used += g.Engine.Replica().SubscriptionMemory()
	}
	return used
}

// BucketCreated implements subscription.Metadata.
func (r subscriptionMetadata) BucketCreated(ctx context.Context, bucket string) (int64, error) {
	b, err := r.buckets.Get(ctx, bucket)
	return b.Created, err
}

// CachedBucketCreated implements subscription.Metadata.
func (r subscriptionMetadata) CachedBucketCreated(bucket string) int64 {
	return r.policy.Created(bucket)
}

// sweepTimeout is how long the deletion of a bucket waits for its subscriptions to be erased.
const sweepTimeout = 5 * time.Second

// sweepSubscriptions erases the subscriptions of a deleted bucket.
func (n *Node) sweepSubscriptions(ctx context.Context, b namespace.Bucket) {
	ctx, cancel := context.WithTimeout(ctx, sweepTimeout)
	defer cancel()
	if err := subscription.Sweep(ctx, n.Metadata(), b.Name, b.Created); err != nil {
		n.options.Logger.Info("subscriptions of a deleted bucket are erased later", "bucket", b.Name, "error", err)
	}
}

// subscriptionStreams implements subscription.Streams.
type subscriptionStreams struct {
	groups *replica.Set
	reader store.Reader
	writer store.Writer
	policy *buckets.Policy
}

// ReplacesTrimmed implements subscription.Streams.
func (s subscriptionStreams) ReplacesTrimmed(info *stream.Info) bool {
	return info.Snapshot != nil && bool(s.policy.Of(info.Name.Bucket()).Yjs) && namespace.IsDocument(info.ContentType)
}

// maxNamed is the number of streams in one request for tails. It is also that of concurrent Heads,
// which share their calls.
const maxNamed = 1024

// Tails implements subscription.Streams. It asks all groups at once, each for all of its streams.
func (s subscriptionStreams) Tails(ctx context.Context, names []stream.Name) ([]stream.Info, error) {
	byGroup := make(map[uint32][]int)
	for i, name := range names {
		id := s.groups.GroupOf(name)
		byGroup[id] = append(byGroup[id], i)
	}
	infos, unsettled := make([]stream.Info, len(names)), make([]bool, len(names))
	all, asking := errgroup.WithContext(ctx)
	all.SetLimit(replica.GroupsAtOnce)
	for id, indexes := range byGroup {
		for at := range slices.Chunk(indexes, maxNamed) {
			all.Go(func() error {
				var q forward.List
				for _, i := range at {
					q.Names = append(q.Names, names[i])
				}
				listed, err := s.groups.List(asking, id, q)
				for n, i := range at {
					if unsettled[i] = len(listed.Heads) != len(at) || listed.Heads[n].Unsettled; !unsettled[i] {
						infos[i] = listed.Heads[n].Info
					}
				}
				return err
			})
		}
	}
	if err := all.Wait(); err != nil {
		return nil, err
	}
	if err := s.settle(ctx, unsettled, names, infos); err != nil {
		return nil, err
	}
	return infos, nil
}

// settle fills in the infos that a group has left open.
func (s subscriptionStreams) settle(ctx context.Context, unsettled []bool, names []stream.Name, infos []stream.Info) error {
	all, ctx := errgroup.WithContext(ctx)
	all.SetLimit(maxNamed)
	for i, name := range names {
		if !unsettled[i] {
			continue
		}
		all.Go(func() error {
			info, err := s.reader.Head(ctx, name)
			if errors.Is(err, stream.ErrNotFound) || errors.Is(err, stream.ErrGone) {
				return nil
			}
			infos[i], infos[i].Attributes = info, ""
			return err
		})
	}
	return all.Wait()
}

// List implements subscription.Streams. It reads one page from each of the cursor's first groups.
func (s subscriptionStreams) List(ctx context.Context, prefix string, from subscription.Cursor) ([]stream.Info, subscription.Cursor, error) {
	groups := from.Groups
	if len(groups) == 0 {
		for id := range uint32(s.groups.Map().Initial()) {
			groups = append(groups, subscription.GroupCursor{Group: id, First: stream.Name(prefix), After: from.After[id]})
		}
	}
	pages := make([]forward.Listed, min(len(groups), replica.GroupsAtOnce))
	all, asking := errgroup.WithContext(ctx)
	for i, at := range groups[:len(pages)] {
		all.Go(func() (err error) {
			q := forward.List{Prefix: prefix, First: at.First}
			if from.After != nil {
				q.After = &at.After
			}
			pages[i], err = s.groups.List(asking, at.Group, q)
			return err
		})
	}
	if err := all.Wait(); err != nil {
		return nil, subscription.Cursor{}, err
	}
	var found []stream.Info
	next := subscription.Cursor{After: from.After, Reached: make(wake.Stamps)}
	maps.Copy(next.Reached, from.Reached)
	for i, page := range pages {
		at := groups[i]
		if at.First == stream.Name(prefix) && page.Stamp != 0 {
			// Later pages do not show the changes of earlier names.
			next.Reached[at.Group] = page.Stamp
		}
		rest, err := s.after(ctx, prefix, at, page, from.After)
		if err != nil {
			return nil, subscription.Cursor{}, err
		}
		found, next.Groups = append(found, page.Streams...), append(next.Groups, rest...)
	}
	next.Groups = append(next.Groups, groups[len(pages):]...)
	return found, next, nil
}

// after returns where a listing goes on after a page. The last page continues with the group's
// children, which have the streams that splits have moved. A child without a stamp was split off
// after its parent's, and its streams have kept their stamps.
func (s subscriptionStreams) after(
	ctx context.Context, prefix string, at subscription.GroupCursor, page forward.Listed, stamps wake.Stamps,
) (next []subscription.GroupCursor, err error) {
	if page.Next == "" && len(page.Streams) >= replica.MaxListed {
		page.Next = page.Streams[len(page.Streams)-1].Name + "\x00"
	}
	if page.Next != "" {
		return []subscription.GroupCursor{{Group: at.Group, First: page.Next, After: at.After}}, nil
	}
	for _, child := range page.Children {
		if err := s.groups.Follow(ctx, at.Group, child); err != nil {
			return nil, err
		}
		next = append(next, subscription.GroupCursor{Group: child, First: stream.Name(prefix), After: cmp.Or(stamps[child], at.After)})
	}
	return next, nil
}

// Check implements subscription.Streams.
func (s subscriptionStreams) Check(ctx context.Context, name stream.Name, offset stream.Offset) error {
	page, err := s.reader.Read(ctx, name, store.ReadRequest{From: offset, Max: stream.MaxOffset})
	page.Release()
	return err
}

// Append implements subscription.Streams.
func (s subscriptionStreams) Append(ctx context.Context, name stream.Name, message []byte) (stream.Offset, error) {
	framed, err := stream.FrameJSON(nil, message, false)
	if err != nil {
		return stream.Offset{}, err
	}
	result, err := s.writer.Append(ctx, &stream.Command{Name: name, ContentType: "application/json", Data: framed})
	return result.Next, err
}
