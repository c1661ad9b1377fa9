package subscription

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"strings"
	"testing"

	"ursula/core/feed"
	"ursula/core/stream"
	"ursula/core/subscription/wake"
)

// Random patterns come and go. The index finds those that match a path. Only deep ones are found
// for other paths too.
func TestIndexAgreesWithMatch(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	path := func(segments ...string) string {
		var parts []string
		for range 1 + random.IntN(maxWildDepth+3) {
			parts = append(parts, segments[random.IntN(len(segments))])
		}
		return strings.Join(parts, "/")
	}
	var x index
	filed := make(map[*entry]string)
	for range 20_000 {
		switch random.IntN(4) {
		case 0:
			e := &entry{id: fmt.Sprint(len(filed))}
			filed[e] = path("a", "b", "*", "**")
			x.add(filed[e], e)
		case 1:
			for e := range filed {
				x.remove(filed[e], e)
				delete(filed, e)
				break
			}
		default:
			name := path("a", "b", "c")
			got, want := make(map[*entry]string), maps.Clone(filed)
			x.find(name, func(e *entry) { got[e] = filed[e] })
			maps.DeleteFunc(want, func(_ *entry, pattern string) bool { return !wake.Match(pattern, name) })
			maps.DeleteFunc(got, func(e *entry, pattern string) bool {
				_, rest := cutLiteral(pattern)
				return want[e] == "" && strings.Count(rest, "/") >= maxWildDepth
			})
			if !maps.Equal(got, want) {
				t.Fatalf("%s: found %d, want %d", name, len(got), len(want))
			}
		}
	}
	for e := range filed {
		x.remove(filed[e], e)
	}
	if len(x.root.next) > 0 {
		t.Error("nodes are left")
	}
}

// The nodes of a pattern bound both its memory and the time of a look-up.
func TestAPatternTakesFewNodes(t *testing.T) {
	deep, stars := strings.Repeat("a/", 500)+"b", "v1/"+strings.Repeat("*/", 500)+"b"
	for pattern, want := range map[string]int{deep: 1, strings.Repeat("**/a/", 200) + "b": maxWildDepth + 1, covering(stars): 2} {
		var x index
		x.add(pattern, new(entry))
		nodes, found := 0, false
		for n := &x.root; len(n.next) > 0; nodes++ {
			for _, below := range n.next {
				n = below
			}
		}
		for _, name := range []string{deep, stars} {
			x.find(name, func(*entry) { found = true })
		}
		if nodes != want || !found {
			t.Errorf("%.20s has %d nodes, want %d; found: %v", pattern, nodes, want, found)
		}
	}
}

// A look-up reaches each node once, however many ways lead to it.
func TestIndexHasNoSlowPatterns(t *testing.T) {
	var x index
	x.add(strings.Repeat("**/a/", 200)+"b", new(entry))
	found := 0
	if x.find(strings.Repeat("a/", 200)+"b", func(*entry) { found++ }); found != 1 {
		t.Errorf("found %d times", found)
	}
}

func TestKeysCoverWhatAPatternSelects(t *testing.T) {
	paths := []string{"a", "b", "a/b", "a/b/c", "a/c", "ab", "b/a", "a/*"}
	for _, pattern := range []string{"a", "*", "**", "a/*", "a/**", "a/b/**", "a/*/c", "**/c", "a/b"} {
		f, queue := feed.New(feed.Options{}), feed.NewQueue(len(paths))
		f.Follow(queue).Add(keysOf([]string{"v1/" + pattern})...)
		for _, path := range paths {
			f.Publish([]stream.Event{{Name: stream.Name("v1/" + path), ID: 1}, {Name: stream.Name("other/" + path), ID: 1}})
			changes, _ := queue.Take()
			if wake.Match(pattern, path) && len(changes) != 1 || len(changes) > 1 || len(changes) > 0 && pattern[0] == 'a' && path[0] == 'b' {
				t.Errorf("%s, %s: %v", pattern, path, changes)
			}
		}
	}
}
