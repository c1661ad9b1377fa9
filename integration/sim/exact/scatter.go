package exact

import (
	"math/rand/v2"
	"os"
)

// scatterVariable makes Begin call scatter. Tests of replay set it, because a seed otherwise gets
// nearly the same addresses in every run, which hides a dependence on them.
const scatterVariable = "URSULA_SIM_SCATTER"

// scatter fragments the heap in a way that differs between processes, for as long as its result is
// reachable.
func scatter() (kept []any) {
	r := rand.New(rand.NewPCG(uint64(os.Getpid()), 0))
	for size := 16; size <= 512; size += 16 {
		for range 1 << 20 / size {
			kept = append(kept, &make([]byte, size)[0], &make([]*byte, size/8)[0])
		}
	}
	for range len(kept) / 20 {
		kept[r.IntN(len(kept))] = nil
	}
	return kept
}
