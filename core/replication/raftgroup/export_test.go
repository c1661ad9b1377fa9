package raftgroup

// FailRepair puts the engine in the state after a failed repair of its index.
func (e *Engine) FailRepair() { (&machine{engine: e}).drop(e.Applied()) }
