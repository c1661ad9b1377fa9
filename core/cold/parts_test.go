package cold

import "testing"

func TestErasDrainInOrder(t *testing.T) {
	p := newPins()
	notified := 0
	first := p.enter(1)
	a := p.retire(1, func() { notified++ })
	second := p.enter(1)
	b := p.retire(1, func() { notified++ })
	p.leave(1, second)
	if drained(a) || drained(b) {
		t.Fatal("drained while the first reader reads")
	}
	p.leave(1, first)
	if !drained(a) || !drained(b) || notified != 2 {
		t.Fatalf("not drained after the last reader left; notified %d times", notified)
	}
	if c := p.retire(1, func() {}); !drained(c) {
		t.Fatal("nobody reads, and yet not drained")
	}
}

func drained(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}
