package buffer

import "testing"

func TestSlicesHaveRoom(t *testing.T) {
	for _, smallest := range []int{0, 100, 65_558} {
		p := Pool{Smallest: smallest}
		for _, n := range []int{0, 1, 99, 100, 101, 200, 201, 1024, 1025, 65_558, 65_559, largest, largest + 1, 3 * largest} {
			for range 3 { // from the heap, and from the pool
				b := p.Get(n)
				if len(b) != 0 || cap(b) < n {
					t.Fatalf("Get(%d) of a pool from %d has length %d and room for %d", n, smallest, len(b), cap(b))
				}
				if n >= 65_558 && n <= largest && cap(b) > 2*n {
					t.Fatalf("Get(%d) has room for %d", n, cap(b))
				}
				b = append(b[:n], 1, 2, 3) // may move it to one of any size
				clear(b[:cap(b)])
				p.Put(b)
			}
		}
	}
}

func TestUseAllocatesNothing(t *testing.T) {
	var p Pool
	p.Put(p.Get(5000))
	if n := testing.AllocsPerRun(1000, func() { p.Put(p.Get(5000)) }); n >= 1 {
		t.Errorf("%v allocations", n)
	}
}
