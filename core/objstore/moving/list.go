package moving

import (
	"context"
	"iter"

	"ursula/core/objstore"
)

// List implements objstore.Store for the objects of both stores, but for those of a former one
// that must not be deleted: who lists is about to do that. With objstore.ListAll it includes them.
func (b *Store) List(ctx context.Context, prefix string) iter.Seq2[objstore.Object, error] {
	return func(yield func(objstore.Object, error) bool) {
		kept, err := b.over.Load(), error(nil)
		if !kept && !objstore.IsListAll(ctx) {
			kept, err = b.kept(ctx)
		}
		switch present := b.options.Present.List(ctx, prefix); {
		case err != nil:
			yield(objstore.Object{}, err)
		case kept:
			present(yield)
		default:
			merge(present, b.options.Former.List(ctx, prefix))(yield)
		}
	}
}

// listFormer lists the former store's own objects and the probes in it.
func (o Options) listFormer(ctx context.Context, prefix string) iter.Seq2[objstore.Object, error] {
	return func(yield func(objstore.Object, error) bool) {
		for object, err := range o.Former.List(ctx, prefix) {
			if (err != nil || o.Owns == nil || o.Owns(object.Key) || isProbe(object.Key)) && !yield(object, err) {
				return
			}
		}
	}
}

// merge yields what two ordered lists have, in order, and once what both have.
func merge(one, other iter.Seq2[objstore.Object, error]) iter.Seq2[objstore.Object, error] {
	return func(yield func(objstore.Object, error) bool) {
		next, stop := iter.Pull2(other)
		defer stop()
		second, err, more := next()
		for first, failure := range one {
			for ; failure == nil && more && (err != nil || second.Key < first.Key); second, err, more = next() {
				if !yield(second, err) || err != nil {
					return
				}
			}
			if more && second.Key == first.Key {
				second, err, more = next()
			}
			if !yield(first, failure) || failure != nil {
				return
			}
		}
		for ; more; second, err, more = next() {
			if !yield(second, err) || err != nil {
				return
			}
		}
	}
}
