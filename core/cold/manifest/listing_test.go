package manifest

import (
	"fmt"
	"strings"
	"testing"
)

// The test writes a few blocks at each scale and extrapolates, since the tables have many GiB.
func TestMaxListingIsBetweenWhatWorkedBeforeAndAFullRoot(t *testing.T) {
	entry := make([]byte, 2<<10)
	for _, shared := range []int{10, shortSeparator - 10, 2 * shortSeparator, 3 * shortSeparator} {
		// rates returns what a byte of a table adds to the root and to its Listing.
		rates := func(listed int) (root, listing float64) {
			w := TableWriter{listed: listed}
			for i := 0; len(w.blocks) < 3; i++ {
				w.Add(fmt.Sprintf("v1/%s%06d", strings.Repeat("n", shared), i), entry)
			}
			b := w.table.Blocks[1]
			r := Root{Tables: []Table{{Blocks: []Block{b}}}}
			size := float64(b.Length)
			return float64(encodedLength(b.First)+blockOverhead) / size, float64(r.Listing()) / size
		}
		if root, listing := rates(0); MaxRoot/root*listing > MaxListing/2 {
			t.Errorf("with %d shared bytes, a full root of release 0.7 is near the limit", shared)
		}
		var listed, size float64
		for left := float64(MaxListing); left >= 1; {
			root, listing := rates(int(listed))
			step := min(left/listing, (listedStep+1)/root)
			left, listed, size = left-step*listing, listed+step*root, size+step
		}
		if size < 8<<30 || shared == 10 && size < 64<<30 || listed > MaxRoot*0.35 {
			t.Errorf("with %d shared bytes, the limit is %.1f GiB, which takes %.1f MiB of the root",
				shared, size/(1<<30), listed/(1<<20))
		}
	}
}
