package s3

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"

	"ursula/core/objstore"
)

// ErrReadOnly is the result of every write to a View.
var ErrReadOnly = errors.New("a past state of a store cannot be changed")

// View is a versioned bucket as it was at a past time, or some of its OldVersions.
// It sends no request that writes, and keeps one entry in memory for each key, however many
// versions that has.
//
// An expired version leaves no trace, so its object looks as if it was created later. A caller that
// knows which objects there must have been can tell by Oldest.
type View struct {
	reader
	store     *Store
	histories map[string]history
	keys      []string // sorted keys of histories
}

var _ objstore.Opened = (*View)(nil)

// history is what a View knows of a key.
type history struct {
	last   change    // last change before the time of the view; zero if there is none
	oldest time.Time // time of the key's oldest change
}

func (h history) exists() bool { return h.last.id != "" && !h.last.deletes }

// supersedes reports whether c is newer than a change of the same key that was listed before it. If
// a version and a marker have the same time and neither is the latest, the version counts: a
// surplus object does less harm than a missing one.
func (c change) supersedes(listed change) bool {
	switch {
	case listed.id == "", c.latest:
		return true
	case listed.latest, c.deletes == listed.deletes:
		return false
	case c.time.Equal(listed.time):
		return !c.deletes
	}
	return c.time.After(listed.time)
}

// AsOf lists all versions, and returns a view with the changes before a time, by the store's clock.
// S3 records whole seconds, so a fraction is dropped, and the changes of that second are left out.
// Closing the view closes the store.
func (b *Store) AsOf(ctx context.Context, at time.Time, retry Retry) (*View, error) {
	at = at.Truncate(time.Second)
	if err := retry(ctx, func() error { return b.checkVersioning(ctx, at) }); err != nil {
		return nil, err
	}
	v := &View{store: b, histories: make(map[string]history)}
	var next change // the first one that the view leaves out; it shows whether versioning was on
	err := b.eachChange(ctx, retry, "", func(key string, c change) {
		h := v.histories[key]
		if h.oldest.IsZero() || c.time.Before(h.oldest) {
			h.oldest = c.time
		}
		switch {
		case c.time.Before(at):
			if c.supersedes(h.last) {
				h.last = c
			}
		case next.id == "", c.time.Before(next.time), c.time.Equal(next.time) && c.id == nullVersion:
			next = c
		}
		v.histories[key] = h
	})
	if err != nil {
		return nil, err
	}
	if next.id == nullVersion {
		return nil, fmt.Errorf("%w: versioning was off or suspended for the next write, at %s", ErrUnversioned, next.time.UTC().Format(time.RFC3339))
	}
	v.reader, v.keys = reader{v.getObject}, slices.Sorted(maps.Keys(v.histories))
	return v, nil
}

func (v *View) getObject(ctx context.Context, key string, part *string) (*s3.GetObjectOutput, error) {
	h := v.histories[key]
	if !h.exists() {
		return nil, &types.NoSuchKey{}
	}
	out, err := v.store.getVersion(ctx, key, &h.last.id, part)
	return out, needs("s3:GetObjectVersion", err)
}

// Oldest returns the time of the oldest version or delete marker that the bucket has of a key,
// which may be after that of the view. It is zero if there is none.
func (v *View) Oldest(key string) time.Time { return v.histories[key].oldest }

// Changed returns the time of a key's last change before that of the view, or zero.
func (v *View) Changed(key string) time.Time { return v.histories[key].last.time }

// List implements objstore.Store, without a request.
func (v *View) List(ctx context.Context, prefix string) iter.Seq2[objstore.Object, error] {
	return func(yield func(objstore.Object, error) bool) {
		if err := ctx.Err(); err != nil {
			yield(objstore.Object{}, err)
			return
		}
		first, _ := slices.BinarySearch(v.keys, prefix)
		for _, key := range v.keys[first:] {
			h := v.histories[key]
			if !strings.HasPrefix(key, prefix) || h.exists() && !yield(objstore.Object{Key: key, Size: h.last.size}, nil) {
				return
			}
		}
	}
}

// Put returns ErrReadOnly.
func (*View) Put(context.Context, string, ...[]byte) error { return ErrReadOnly }

// Delete returns ErrReadOnly.
func (*View) Delete(context.Context, string) error { return ErrReadOnly }

// Create returns ErrReadOnly.
func (*View) Create(context.Context, string, ...[]byte) (objstore.Version, error) {
	return "", ErrReadOnly
}

// Replace returns ErrReadOnly.
func (*View) Replace(context.Context, string, objstore.Version, ...[]byte) (objstore.Version, error) {
	return "", ErrReadOnly
}

// Close implements objstore.Opened.
func (v *View) Close() { v.store.Close() }
