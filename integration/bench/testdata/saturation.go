package server

// This file replaces cmd/ursula/server/saturation.go in bin/ursula-spare-cpu, which is built only
// for benchmarks. Its nodes never find that they are short of CPU. So they keep compressing when
// they share busy cores, as they do on half-busy machines of their own.

type saturation struct{}

func newSaturation(func()) saturation { return saturation{} }

func schedulingLatencies() {}

func (saturation) isShort() bool { return false }
