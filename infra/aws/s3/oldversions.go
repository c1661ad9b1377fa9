package s3

import (
	"context"
	"maps"
	"net/http"
	"slices"

	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"
)

// MaxOldVersions is how many old versions of one key OldVersions offers: the newest ones, and the
// oldest, which is the original of an object that was overwritten again and again.
const MaxOldVersions = 8

// OldVersions lists the versions that are no longer current, because they were overwritten or are
// behind a delete marker. View n has each key's version number n, counted from the newest of
// those. So the first view has the most keys, and a bucket without old versions has no view.
//
// Only keys below the prefixes that pass wanted are kept, in about 200 bytes for each version.
// The versions of one view need not have existed at the same time.
func (b *Store) OldVersions(ctx context.Context, retry Retry, prefixes []string, wanted func(key string) bool) ([]*View, error) {
	var views []*View
	add := func(key string, c change) {
		if c.deletes || c.latest || !wanted(key) {
			return
		}
		n := 0
		for n < min(len(views), MaxOldVersions-1) && views[n].histories[key].exists() {
			n++
		}
		if n == len(views) {
			views = append(views, &View{store: b, histories: make(map[string]history)})
		}
		views[n].histories[key] = history{last: c, oldest: c.time}
	}
	for _, prefix := range prefixes {
		if err := b.eachChange(ctx, retry, prefix, add); status(err) == http.StatusNotImplemented {
			return nil, nil
		} else if err != nil {
			return nil, err
		}
	}
	for _, v := range views {
		v.reader, v.keys = reader{v.getUnlessExpired}, slices.Sorted(maps.Keys(v.histories))
	}
	return views, nil
}

// getUnlessExpired is getObject, for which a version that has expired since the listing is missing.
func (v *View) getUnlessExpired(ctx context.Context, key string, part *string) (*s3.GetObjectOutput, error) {
	out, err := v.getObject(ctx, key, part)
	if code(err) == noSuchVersion {
		return nil, &types.NoSuchKey{}
	}
	return out, err
}
