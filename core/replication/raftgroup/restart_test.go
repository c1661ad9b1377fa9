package raftgroup_test

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/replication/raftgroup/enginetest"
	"ursula/integration/lib/testtier"
)

// Nodes lose power one after the other while writes go on, logs are shortened and
// the lost node comes back with what its disk kept. Nothing that was acknowledged
// is lost, and nothing is there twice.
func TestNodesLosePower(t *testing.T) {
	testtier.Slow(t)
	for seed := range testtier.Seeds(4) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { losePower(t, rand.New(rand.NewPCG(seed, 5))) })
		})
	}
}

func losePower(t *testing.T, rng *rand.Rand) {
	ids := []string{"a", "b", "c"}
	c, members := enginetest.OpenOnDisks(t, ids...)
	c.Net.Delay(5 * time.Millisecond)
	c.Create()
	w := c.Write()
	for range 8 {
		time.Sleep(time.Duration(rng.Int64N(int64(5 * time.Second))))
		if id := ids[rng.IntN(3)]; rng.IntN(2) == 0 {
			c.Compact(id)
		}
		id := ids[rng.IntN(3)]
		members[id].Crash(c, id, rng)
		time.Sleep(time.Duration(rng.Int64N(int64(5 * time.Second))))
		members[id].Open(c, id)
	}
	c.Agree(w.End())
	c.Close()
	for _, m := range members {
		m.Disk.Close(t)
	}
}
