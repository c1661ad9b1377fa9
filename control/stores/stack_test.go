package stores

import (
	"testing"

	"ursula/control/placement"
	"ursula/core/objstore/observed"
)

func TestBill(t *testing.T) {
	calls := observed.Stats{
		observed.Get: {Count: 20}, observed.Stat: {Count: 2}, observed.Put: {Count: 24}, observed.Delete: {Count: 27}, observed.List: {Count: 28},
	}
	want := placement.Bill{Gets: 20, Stats: 2, Puts: 24, Deletes: 27, Lists: 28, Dollars: calls.Dollars()}
	if got := billOf(calls); got != want {
		t.Errorf("billed %+v, want %+v", got, want)
	}
}
