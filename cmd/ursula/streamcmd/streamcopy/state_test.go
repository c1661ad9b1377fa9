package streamcopy

import (
	"fmt"
	"testing"
)

func panics(f func()) (panicked bool) {
	defer func() { panicked = recover() != nil }()
	f()
	return false
}

func TestOnlySomeStatesDestroyData(t *testing.T) {
	for s := range rules {
		at := status{state: s}
		expect(t, fmt.Sprint(s, " deletes"), !panics(func() { at.permit(deletes) }), s == replacing || s == orphaned)
		expect(t, fmt.Sprint(s, " trims"), !panics(func() { at.permit(trims) }), s == copying)
		expect(t, fmt.Sprint(s, " leads to replacing"), !panics(func() { at.enter(replacing) }), s == unaligned || s == replacing)
	}
}
