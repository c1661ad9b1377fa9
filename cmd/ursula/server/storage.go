package server

import (
	"ursula/core/cold"
	"ursula/core/node"
)

// nodeOptions translates the configuration into the node's terms.
func (s *Server) nodeOptions() node.Options {
	c := &s.config
	return node.Options{
		FS: s.env.FS, Dir: c.Data, Engine: c.Engine, NodeID: c.Cluster.NodeID,
		Groups: c.Groups, Shards: s.shards, SegmentBytes: c.SegmentBytes, MaxStreams: c.Limits.Streams, MaxProducers: c.Limits.Producers,
		ExpiryGrace: c.ExpiryGrace,
		Watermarks: cold.Watermarks{
			Flush: s.hotMark(c.Hot.FlushAt), Evict: s.hotMark(c.Hot.Evict()), Reject: s.hotMark(c.Hot.RejectAt),
		},
		Objects: s.openObjects, CheckpointEvery: c.Cold.Interval, CheckpointGrace: c.Cold.Grace, HeartbeatEvery: s.heartbeat, Claimed: s.claimed,
		Room:    c.Room,
		Publish: s.publish, Changed: s.changed,
		Led: s.led, Restored: s.restored, Succeeded: s.succeeded,
		Now:     s.now,
		OnFatal: s.fail, Starting: s.starting.at,
		OnSync: s.telemetry.Synced,
		Logger: s.log,
		Tracer: s.telemetry.Tracer(),
	}
}

// hotMark is a share of the memory for hot bytes.
func (s *Server) hotMark(share float64) int64 { return int64(share * float64(s.config.Hot.Bytes)) }
