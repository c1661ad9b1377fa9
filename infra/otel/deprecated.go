package otel

import "ursula/core/objstore/observed"

// deprecatedMetrics lists the counters of release 0.1 that were later renamed or replaced. Edges
// have none: release 0.1 had no edges.
func deprecatedMetrics() []metricDef {
	return []metricDef{
		{"ursula.shed", bytes, true, "Deprecated: use ursula_evicted_bytes_total.",
			func(s *Snapshot) int64 { return int64(s.Node.Flush.EvictedBytes) }},
		{"ursula.cold.reads", "{read}", true, "Ranges read from cold objects. Deprecated: use ursula_store_reads_total.",
			func(s *Snapshot) int64 { return int64(s.Node.Reads.Reads) }},
		{"ursula.cold.read", bytes, true, "Stream bytes read from cold objects. Deprecated: use ursula_store_read_bytes_total.",
			func(s *Snapshot) int64 { return int64(s.Node.Reads.Bytes) }},
		{"ursula.cold.index.reads", "{read}", true, "Indexes of cold objects loaded. Deprecated: use ursula_store_reads_total.",
			func(s *Snapshot) int64 { return int64(s.Node.Reads.Indexes) }},
		{"ursula.cold.read.failures", "{failure}", true, "Failed reads of ranges or indexes. Deprecated: use ursula_store_failures_total.",
			func(s *Snapshot) int64 { return int64(s.Node.Reads.Failures) }},
		{"ursula.flush.put.failures", "{failure}", true, "Failed writes to the object store. Deprecated: use ursula_store_failures_total.",
			func(s *Snapshot) int64 { return int64(s.Store[observed.Put].Failures) }},
		{"ursula.sweep.failures", "{failure}", true, "Failed deletions and listings in the object store. Deprecated: use ursula_store_failures_total.",
			func(s *Snapshot) int64 {
				return int64(s.Store[observed.Delete].Failures + s.Store[observed.List].Failures)
			}},
	}
}

func deprecatedSeries() []clusterMetric {
	return []clusterMetric{
		{"ursula.read.questions", "{question}", true, "Deprecated: use ursula_read_index_requests_total.",
			plain(func(c *Cluster) int64 { return int64(c.Node.ReadIndex.Requests) })},
		{"ursula.read.question.calls", "{call}", true, "Deprecated: use ursula_read_index_calls_total.",
			plain(func(c *Cluster) int64 { return int64(c.Node.ReadIndex.Calls) })},
	}
}
