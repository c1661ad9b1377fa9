package restore

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"ursula/core/cold/coldobject"
	"ursula/core/cold/deletion"
	"ursula/core/cold/manifest"
	"ursula/core/objstore"
)

const (
	manyObjects = 1000
	maxRetiring = 4 << 10
)

type retiring struct {
	To string `json:"to"`
}

// Use reports whether a cluster has left objects in a store, and whether they include streams
// or backups. Damaged roots count as data, and so do more objects than one listing returns.
func Use(ctx context.Context, b objstore.Conditional) (claimed, data bool, err error) {
	keys, err := keysOfStore(ctx, b, manyObjects)
	if err != nil {
		return false, false, err
	}
	data = len(keys) == manyObjects
	for _, key := range keys {
		data = data || strings.HasPrefix(key, manifest.BackupsPrefix)
		if group, ok := manifest.ParseRootKey(key); ok && !data {
			root, err := manifest.ReadRoot(ctx, b, group)
			if err != nil && !errors.Is(err, manifest.ErrDamaged) {
				return false, false, err
			}
			data = err != nil || root.Streams > 0
		}
	}
	return len(keys) > 0, data, nil
}

// Retire moves all objects of a stopped cluster below a prefix of the same store, where they are a
// store that can be restored, so that a new cluster can claim the original place. It returns that
// prefix, "" if there was nothing to move. Nothing is deleted before everything is copied, and
// Retire can be repeated after an error. The error wraps ErrAlive while the cluster runs.
//
// beforeDelete, which may be nil, gets the prefix when the copies are complete. Its error ends the
// call.
func Retire(ctx context.Context, b objstore.Conditional, beforeDelete func(to string) error) (string, error) {
	if err := manifest.CheckOverlap(ctx, b); err != nil {
		return "", err
	}
	to, copied, err := retirement(ctx, b)
	if err != nil {
		return "", err
	}
	if id, err := manifest.ReadIdentity(ctx, b); err != nil || !stoppedCleanly(ctx, b, id.Groups) {
		listed := &source{backend: b, id: id}
		if err := listed.list(ctx); err != nil { // splits have added groups
			return "", err
		}
		if err := awaitSilence(ctx, b, listed.found, nil); err != nil {
			return "", err
		}
	}
	keys, err := keysOfStore(ctx, b, math.MaxInt)
	if err != nil || len(keys) == 0 && !copied {
		return "", err
	}
	keep := duplicate
	if copied {
		keep = checkCopy
	}
	if err := eachKey(ctx, keys, func(ctx context.Context, key string) error { return keep(ctx, b, key, to+"/"+key) }); err != nil {
		return "", fmt.Errorf("copy %w", err)
	}
	if beforeDelete != nil {
		if err := beforeDelete(to); err != nil {
			return "", err
		}
	}
	mark, _ := json.Marshal(retiring{to}) // a string always encodes
	if err := b.Put(ctx, deletion.RetiringKey, mark); err != nil {
		return "", err
	}
	remove := func(ctx context.Context, key string) error { return deletion.Retired(ctx, b, key, to) }
	// The identity goes first, so that neither a node nor a restore uses a part of the store.
	if err := remove(ctx, identityKey); err != nil {
		return "", err
	}
	if err := eachKey(ctx, keys, remove); err != nil {
		return "", fmt.Errorf("delete %w", err)
	}
	return to, deletion.RetiringMark(ctx, b)
}

// retirement returns the prefix for the copies, and whether an interrupted call has completed them.
func retirement(ctx context.Context, b objstore.Conditional) (to string, copied bool, err error) {
	unnamed := deletion.RetiredPrefix + time.Now().UTC().Format("20060102T150405Z")
	switch id, err := manifest.ReadIdentity(ctx, b); {
	case err == nil:
		return fmt.Sprintf("%s%s-%d", deletion.RetiredPrefix, id.Store, id.Epoch), false, nil
	case errors.Is(err, manifest.ErrDamaged):
		return unnamed, false, nil
	case !errors.Is(err, objstore.ErrNotFound):
		return "", false, err
	}
	text, err := readVerbatim(ctx, b, deletion.RetiringKey, maxRetiring)
	if errors.Is(err, objstore.ErrNotFound) {
		return unnamed, false, nil
	}
	var r retiring
	if err == nil {
		err = json.Unmarshal(text, &r)
	}
	if err != nil {
		return "", false, fmt.Errorf("%s: %w", deletion.RetiringKey, err)
	}
	return r.To, true, nil
}

// keysOfStore lists up to limit objects of docs/internals/formats/manifest.md. Other objects below
// the store's prefix, such as those of retired stores, are not included.
func keysOfStore(ctx context.Context, b objstore.Store, limit int) (keys []string, err error) {
	for _, prefix := range []string{"backups/", "g", "heartbeat", "identity", "private/"} {
		for object, err := range b.List(ctx, prefix) {
			if err != nil || len(keys) == limit {
				return keys, err
			}
			if manifest.IsStoreKey(object.Key) {
				keys = append(keys, object.Key)
			}
		}
	}
	return keys, nil
}

// checkCopy refuses an object that was written after the copies were complete.
func checkCopy(ctx context.Context, b objstore.Conditional, from, to string) error {
	original, err := b.Stat(ctx, from)
	if err != nil {
		return err
	}
	copied, err := b.Stat(ctx, to)
	if errors.Is(err, objstore.ErrNotFound) || err == nil && copied.Size != original.Size {
		return fmt.Errorf("it is newer than %s: delete that object, and repeat the command", deletion.RetiringKey)
	}
	return err
}

// duplicate copies an object as it is, also a damaged one.
func duplicate(ctx context.Context, b objstore.Conditional, from, to string) error {
	object, err := b.Stat(ctx, from)
	if err != nil {
		return err
	}
	content, err := readVerbatim(ctx, b, from, object.Size)
	if err != nil {
		return err
	}
	return b.Put(ctx, to, content)
}

// readVerbatim returns an object as it is stored. Anything but an intact cold object takes two
// reads.
func readVerbatim(ctx context.Context, b objstore.Conditional, key string, limit int64) (content []byte, err error) {
	id, isCold := coldobject.ParseAnyKey(key)
	err = objstore.Confirm(key, func() ([]byte, bool, error) {
		content, _, err = b.Read(ctx, key, limit)
		return content, err == nil && (!isCold || coldobject.Verify(ctx, id, content) != nil), err
	})
	return content, err
}

func eachKey(ctx context.Context, keys []string, do func(ctx context.Context, key string) error) error {
	all, ctx := errgroup.WithContext(ctx)
	all.SetLimit(copiesAtOnce)
	for _, key := range keys {
		all.Go(func() error {
			if err := do(ctx, key); err != nil {
				return fmt.Errorf("%s: %w", key, err)
			}
			return nil
		})
	}
	return all.Wait()
}
