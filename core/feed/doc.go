// Package feed wakes readers that wait at the tail of a stream.
//
// A Hub keeps a topic for each watched stream, with a bounded window of the newest
// events, and goes on following the stream for a moment after its last reader. So a
// reader that keeps up gets new bytes without reading the stream again, and the encoding
// of an event is made once and shared.
//
// Invariants:
//   - events are hints. A reader whose offset is not in the window gets Stale and reads
//     the stream. No byte depends on the delivery of an event;
//   - a watch that begins before a read of the stream misses no event after that read,
//     provided that events are published when reads show them;
//   - events of a stream come from this node's replica by Publish, and earlier from its
//     leader by Hint. A topic ignores the second one of the same event;
//   - readers hold offsets and no places in the window, so a slow reader holds no
//     memory;
//   - a reader waits with a goroutine of its own (Watch.Changed) or without one (Watch.Sleep);
//   - windows and watches are limited, and Publish never waits.
//
// The package does not know HTTP, the network, or the storage of streams.
package feed
