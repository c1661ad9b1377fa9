package changes

import (
	"iter"
	"slices"
	"strings"

	"github.com/cespare/xxhash/v2"
)

// A key is the hash of a path, or of a beginning of paths that ends with a slash or is empty. A node listens for
// keys, so a change takes a few lookups to find the nodes that want to know of it, however many patterns they have.

// keysOf returns the keys that cover all paths that patterns select, in order. They may cover others, too.
func keysOf(patterns []string) []uint64 {
	keys := make([]uint64, 0, len(patterns))
	for _, pattern := range patterns {
		exact, _, wild := strings.Cut(pattern, "*")
		if wild {
			exact = exact[:strings.LastIndexByte(exact, '/')+1]
			keys = append(keys, xxhash.Sum64String(strings.TrimSuffix(exact, "/"))) // "a/**" selects "a"
		}
		keys = append(keys, xxhash.Sum64String(exact))
	}
	slices.Sort(keys)
	return slices.Compact(keys)
}

// keysFor calls yield with the keys that cover a path.
func keysFor(path string) iter.Seq[uint64] {
	return func(yield func(uint64) bool) {
		if !yield(xxhash.Sum64String("")) || !yield(xxhash.Sum64String(path)) {
			return
		}
		for i := range len(path) {
			if path[i] == '/' && !yield(xxhash.Sum64String(path[:i+1])) {
				return
			}
		}
	}
}
