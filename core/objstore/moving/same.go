package moving

import (
	"context"
	"crypto/rand"
	"errors"
	"strings"

	"ursula/core/objstore"
)

// errSame says that both stores are one, under two names.
var errSame = errors.New("the former store is the present one")

// probes begins the keys of objects that say whether both stores are one.
const probes = "probe/"

// isProbe reports whether a key has the form that tellApart writes.
func isProbe(key string) bool {
	name, ok := strings.CutPrefix(key, probes)
	return ok && strings.TrimLeft(name, "ABCDEFGHIJKLMNOPQRSTUVWXYZ234567") == ".probe" && len(name) >= 26+len(".probe")
}

// tellApart returns errSame if what is put into the former store is in the present one. A
// directory, and a bucket, can have several names; to remove there what the present store
// has would be to lose it.
func (b *Store) tellApart(ctx context.Context) error {
	probe := probes + rand.Text() + ".probe"
	if err := b.options.Former.Put(ctx, probe); err != nil {
		return err
	}
	_, err := b.options.Present.Stat(ctx, probe)
	if deleted := b.options.Former.Delete(ctx, probe); deleted != nil {
		return deleted
	}
	switch {
	case err == nil:
		return errSame
	case errors.Is(err, objstore.ErrNotFound):
		return nil
	}
	return err
}
