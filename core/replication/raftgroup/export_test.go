package raftgroup

import (
	"ursula/core/replication/group"
	"ursula/core/replication/raftnode"
	"ursula/core/stream"
)

// NewDecoder returns the decoder of a replica with the given index.
func NewDecoder(index *stream.Index) raftnode.Decoder {
	return (&machine{engine: &Engine{options: Options{Cache: group.NewCache(index, index.Batch)}}}).NewDecoder()
}

// FailRepair puts the engine in the state after a failed repair of its index.
func (e *Engine) FailRepair() { (&machine{engine: e}).drop(e.Applied()) }
