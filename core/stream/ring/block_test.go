package ring

import (
	"errors"
	"runtime"
	"sync/atomic"
	"testing"
)

func TestBlocksContainTheirOwnBytesOnly(t *testing.T) {
	var b Buffer
	small, first, second := b.Append(make([]byte, 10)), b.Append(make([]byte, 70_000)), b.Append(make([]byte, MaxChunk))
	blocks := b.Blocks(0, b.End())
	if len(blocks) != 2 || len(b.Blocks(0, 10)) != 0 || len(b.Blocks(70_010, b.End())) != 1 {
		t.Fatal("want a block for each large chunk of a range")
	}
	for i, block := range blocks {
		if block.Contains(small) || block.Contains(first) != (i == 0) || block.Contains(second[5:]) != (i == 1) {
			t.Errorf("block %d is wrong about its bytes", i)
		}
		if !block.Aligned(4096) || block.Aligned(1<<20) {
			t.Errorf("block %d is wrong about its alignment", i)
		}
	}
}

func TestBeforeReuseWaitsForSlicesAndRetries(t *testing.T) {
	var calls atomic.Int32
	data, block := allocate(MaxChunk)
	for range 2 {
		block.BeforeReuse(func([]byte) error {
			if calls.Add(1) == 1 {
				return errors.ErrUnsupported
			}
			return nil
		})
	}
	inner := data[50_000:50_001]
	for range 5 {
		runtime.GC()
	}
	if calls.Load() != 0 {
		t.Error("released while a slice refers to it")
	}
	runtime.KeepAlive(inner)
	for calls.Load() < 2 {
		runtime.GC()
	}
}
