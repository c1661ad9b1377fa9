package server

import (
	"ursula/core/objstore/observed"
	"ursula/infra/otel"
)

// deprecatedCounts implements otel.Options' Deprecated.
func (s *Server) deprecatedCounts() otel.Deprecated {
	reads, calls := s.node.Stats().Reads, s.store.Stats()
	return otel.Deprecated{
		ColdReads: reads.Reads, ColdReadBytes: reads.Bytes, IndexReads: reads.Indexes, ReadFailures: reads.Failures,
		PutFailures: calls[observed.Put].Failures, SweepFailures: calls[observed.Delete].Failures + calls[observed.List].Failures,
	}
}
