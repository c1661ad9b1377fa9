package manifest

import (
	"context"
	"errors"
	"fmt"

	"ursula/core/objstore"
)

// maxConflicts is how often a writer tries again. A writer of a lower term wins once at
// most, and then learns that it is fenced.
const maxConflicts = 8

// replacement is a document that takes the place of the present one.
type replacement struct {
	nonce  string                 // random, in the document: tells the writer its own after a lost answer
	encode func() ([]byte, error) // makes the document anew for each attempt
	put    func(data []byte) error
	look   func() (nonce string, err error) // reads the present one; the error says that it must stay
}

// carryOut tries until the document is in the bucket or may not be there.
func (r *replacement) carryOut() error {
	var refused error
	for range maxConflicts {
		data, err := r.encode()
		if err != nil {
			return err
		}
		if refused = r.put(data); refused == nil {
			return nil
		}
		present, err := r.look()
		if err != nil {
			return fmt.Errorf("%w (after: %v)", err, refused)
		}
		if present == r.nonce {
			return nil // only the answer was lost
		}
		if !errors.Is(refused, objstore.ErrConflict) {
			return refused
		}
	}
	return refused
}

// putNext replaces a version of an object, or creates the object if the version is "".
func putNext(ctx context.Context, b objstore.Conditional, key string, present objstore.Version, data []byte) (objstore.Version, error) {
	if present == "" {
		return b.Create(ctx, key, data)
	}
	return b.Replace(ctx, key, present, data)
}

// mayReplace returns an error if a document that says these things of its writer must stay, as far as a
// leader in a term may judge.
func (id *Identity) mayReplace(key string, term uint64, store string, epoch, by uint64) error {
	switch {
	case store != id.Store:
		return fmt.Errorf("%w: %s is of store %s, and this is %s", ErrForeign, key, store, id.Store)
	case epoch > id.Epoch:
		return fencedByRestore(key, epoch, id.Epoch)
	case epoch == id.Epoch && by > term:
		return fmt.Errorf("%w: %s is of term %d, and this leader of term %d", ErrFenced, key, by, term)
	}
	return nil
}
