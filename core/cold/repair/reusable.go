package repair

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"

	"ursula/core/cold/coldobject"
	"ursula/core/cold/search"
	"ursula/core/objstore"
)

// If an object's key is reusable, a copy under that key may be another object that had the same
// key. A repair therefore puts such a copy back in only two cases, which this file implements: all
// of the copy's bytes are proven to be right, or the operator accepts the copy.

// provenPart is the hash of bytes that an object's payload is proven to have had at an offset.
type provenPart struct {
	offset, size uint64
	sum          [sha256.Size]byte
}

// proveWhole searches for the bytes of the objects that have a plausible copy, and tries those
// copies again. Only a backup needs an object under its key: ranges are enough for streams.
func (g *group) proveWhole(ctx context.Context) error {
	wanted := make(map[string]bool)
	for _, o := range g.left {
		if o.Bytes > 0 && len(o.Backups) > 0 && g.unproven.has(o.Key) {
			wanted[o.Key] = true
			delete(g.tried, o.Key)
			g.Progress.Lacking.Add(-1)
		}
	}
	if len(wanted) == 0 {
		return nil
	}
	err := g.eachBatch(ctx, func(ranges []Range) error {
		var wants []search.Want
		for i := range ranges {
			if wanted[ranges[i].Key] {
				wants = append(wants, ranges[i].Want)
			}
		}
		return g.find(ctx, wants, func(i int, found []search.Found) error {
			w := &wants[i]
			for _, f := range found {
				key := w.Object.Key()
				part := provenPart{offset: w.Offset + f.From - w.From, size: f.To - f.From, sum: sha256.Sum256(f.Data)}
				g.proven[key] = append(g.proven[key], part)
			}
			return nil
		})
	})
	if err != nil {
		return err
	}
	_, err = g.putBackAll(ctx)
	return err
}

// provenWhole reports whether an intact copy has the proven bytes, and no others.
func (g *group) provenWhole(ctx context.Context, key string, content []byte) bool {
	id, _ := coldobject.ParseAnyKey(key)
	byOffset := func(a, b provenPart) int { return cmp.Compare(a.offset, b.offset) }
	reader := coldobject.NewReader()
	// The parts must cover the payload from its first byte to its last, without a gap.
	var at uint64
	for _, p := range slices.SortedFunc(slices.Values(g.proven[key]), byOffset) {
		if p.offset != at {
			return false
		}
		sum := sha256.New()
		for end := at + p.size; at < end; {
			n := min(end-at, coldobject.MaxRead)
			buffer := make([]byte, coldobject.Space(at, n))
			data, err := reader.Read(ctx, coldobject.Memory(content), id, at, n, buffer)
			if err != nil {
				return false
			}
			for _, d := range data {
				sum.Write(d)
			}
			at += n
		}
		if [sha256.Size]byte(sum.Sum(nil)) != p.sum {
			return false
		}
	}
	return at > 0 && int64(at) == payloadSize(ctx, key, content)
}

// hasRival reports whether another copy contradicts content, which is the copy in places[at]. It
// checks the cluster's own places, and other versions in the same source. The right object is
// probably damaged, and so is not among the copies that the operator can accept. Its intact blocks
// can still show that content is another object.
func hasRival(ctx context.Context, places []search.Place, at int, key string, content []byte) (bool, error) {
	other := make([]byte, len(content))
	for i, place := range places {
		if i == at || !place.Own && place.Name != places[at].Name {
			continue
		}
		n, err := place.Store.Get(ctx, key, other, 0)
		if errors.Is(err, objstore.ErrNotFound) {
			continue
		} else if err != nil && err != io.EOF {
			return false, err
		}
		if contradicts(ctx, key, content, other[:n]) {
			return true, nil
		}
	}
	return false, ctx.Err()
}

// contradicts reports whether an object, which may be damaged, has an intact block with other bytes
// than an intact object.
func contradicts(ctx context.Context, key string, intact, other coldobject.Memory) bool {
	id, _ := coldobject.ParseAnyKey(key)
	size := uint64(max(payloadSize(ctx, key, intact), 0))
	intactReader := coldobject.NewReader()
	otherReader := coldobject.NewReader()
	intactBuffer := make([]byte, coldobject.Space(0, 1))
	otherBuffer := make([]byte, coldobject.Space(0, 1))
	for at := uint64(0); at < size; at += coldobject.BlockSize {
		n := min(size-at, coldobject.BlockSize)
		got, err := otherReader.Read(ctx, other, id, at, n, otherBuffer)
		if err != nil {
			continue // a damaged block contradicts nothing
		}
		want, err := intactReader.Read(ctx, intact, id, at, n, intactBuffer)
		if err != nil || !slices.EqualFunc(got, want, bytes.Equal) {
			return true
		}
	}
	return false
}

// copyName names a copy by its content, so that a consent applies to no other under the same key.
func copyName(key string, content []byte) string {
	sum := sha256.Sum256(content)
	return fmt.Sprintf("%s@%x", key, sum[:8])
}

// IsCopyName reports whether a name has the form of Event.Copy.
func IsCopyName(name string) bool {
	key, sum, _ := strings.Cut(name, "@")
	_, ok := coldobject.ParseAnyKey(key)
	return ok && len(sum) == 16 && strings.Trim(sum, "0123456789abcdef") == ""
}

// unprovenCopies keeps the different copies that the operator could accept, until it is known
// whether anything still lacks their objects.
type unprovenCopies struct {
	mu    sync.Mutex
	byKey map[string][]Event
}

func (u *unprovenCopies) add(e Event) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.byKey == nil {
		u.byKey = make(map[string][]Event)
	}
	if !slices.ContainsFunc(u.byKey[e.Key], func(had Event) bool { return had.Copy == e.Copy }) {
		u.byKey[e.Key] = append(u.byKey[e.Key], e)
	}
}

func (u *unprovenCopies) has(key string) bool {
	u.mu.Lock()
	defer u.mu.Unlock()
	return len(u.byKey[key]) > 0
}

// report reports the copies of an object, and forgets them.
func (u *unprovenCopies) report(key string, report func(Event)) {
	u.mu.Lock()
	copies := u.byKey[key]
	delete(u.byKey, key)
	u.mu.Unlock()
	for _, e := range copies {
		e.Rivals = e.Rivals || len(copies) > 1
		report(e)
	}
}
