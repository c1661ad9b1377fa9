package reads

import "context"

// CanFallBack reports whether the archive can answer reads in place of the nodes: it responds, and
// is recent enough or may be stale. It checks one group.
func (r *Reader) CanFallBack(ctx context.Context) bool {
	b := r.archive.Load()
	if b == nil {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, archiveTimeout)
	defer cancel()
	_, ok := (*b).Confirmed(ctx, "any/stream")
	return ok
}
