// Package stats lets a component declare each of its counters once.
//
// The component keeps a private value of its exported statistics type, and adds to that value's
// Counter fields. Its Stats method returns a Snapshot, whose fields are read like ordinary
// integers.
package stats

import (
	"reflect"
	"sync/atomic"
)

// Counter is an integer with atomic methods. Unlike atomic.Int64 it may be copied, so one struct
// type can hold both the live counters and a snapshot. It needs 64-bit alignment, which all
// supported platforms give it.
type Counter int64

// Add adds n and returns the new value. A Counter that serves as a gauge may decrease.
func (c *Counter) Add(n int64) int64 { return atomic.AddInt64((*int64)(c), n) }

// Load returns the value of a live counter.
func (c *Counter) Load() int64 { return atomic.LoadInt64((*int64)(c)) }

// Store sets the value of a live counter.
func (c *Counter) Store(n int64) { atomic.StoreInt64((*int64)(c), n) }

// Snapshot copies the Counters in live, including those in nested structs and arrays. They must be
// exported. Each is read atomically, but not all at the same instant. Other fields are zero, for
// the caller to fill in.
func Snapshot[T any](live *T) (snapshot T) {
	load(reflect.ValueOf(&snapshot).Elem(), reflect.ValueOf(live).Elem())
	return snapshot
}

func load(dst, src reflect.Value) {
	switch {
	case src.Type() == reflect.TypeFor[Counter]():
		dst.SetInt(src.Addr().Interface().(*Counter).Load())
	case src.Kind() == reflect.Struct:
		for i := range src.NumField() {
			load(dst.Field(i), src.Field(i))
		}
	case src.Kind() == reflect.Array:
		for i := range src.Len() {
			load(dst.Index(i), src.Index(i))
		}
	}
}
