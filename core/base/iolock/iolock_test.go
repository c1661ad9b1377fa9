package iolock

import (
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

func TestHoldersSleepInTurn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var m Mutex
		var holders sync.WaitGroup
		var events []int
		for i := range 3 {
			holders.Go(func() {
				m.Lock()
				defer m.Unlock()
				events = append(events, i)
				time.Sleep(time.Second)
				events = append(events, i)
			})
			synctest.Wait()
		}
		if m.TryLock() {
			t.Error("TryLock got a locked mutex")
		}
		holders.Wait()
		if want := []int{0, 0, 1, 1, 2, 2}; !slices.Equal(events, want) {
			t.Errorf("got %v, want %v", events, want)
		}
		if !m.TryLock() {
			t.Error("TryLock did not get an unlocked mutex")
		}
	})
}
