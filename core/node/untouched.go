package node

import (
	"context"
	"fmt"
	"iter"

	"ursula/core/objstore"
)

// untouched are the objects of a node that does not know yet which of them its groups need:
// it must delete none.
type untouched struct{ Objects }

var errUntouched = fmt.Errorf("%w: the data directory is being made", objstore.ErrUnavailable)

// Put implements objstore.Store.
func (untouched) Put(context.Context, string, ...[]byte) error { return errUntouched }

// Get implements objstore.Store.
func (untouched) Get(context.Context, string, []byte, int64) (int, error) { return 0, errUntouched }

// Stat implements objstore.Store.
func (untouched) Stat(context.Context, string) (objstore.Object, error) {
	return objstore.Object{}, errUntouched
}

// Delete implements objstore.Store.
func (untouched) Delete(context.Context, string) error { return errUntouched }

// List implements objstore.Store.
func (untouched) List(context.Context, string) iter.Seq2[objstore.Object, error] {
	return func(yield func(objstore.Object, error) bool) { yield(objstore.Object{}, errUntouched) }
}
