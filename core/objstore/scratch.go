package objstore

import (
	"context"
	"crypto/rand"
)

// Scratch names an object that is written only to test a store. Its key is random, so removing it
// can destroy no data.
type Scratch struct{ name string }

// NewScratch returns an unused name.
func NewScratch() Scratch { return Scratch{rand.Text()} }

// Key returns the object's key, which is under check/.
func (s Scratch) Key() string { return "check/" + s.name + ".txt" }

// Remove deletes the object.
func (s Scratch) Remove(ctx context.Context, from Store) error { return from.Delete(ctx, s.Key()) }
