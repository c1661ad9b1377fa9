// Package changes tells a node which streams have changed in groups that it has no replica of, so that the
// subscriptions that it drives wake.
//
// The node's Listener says to all other nodes what its subscriptions follow. Their Tellers send it the paths of
// these streams as soon as a replica has applied a change, and later ones together.
//
// Invariants:
//   - every replica of a group tells, not only the leader's. So nothing is missed while one node after the
//     other ends, is cut off or loses its leaderships. After two were away at the same time, Missed is called;
//   - a change that is applied after Cover has returned is told. One that was applied before shows in a
//     linearizable read;
//   - a path may be told several times, and for no reason. Its receiver looks at the stream;
//   - without subscriptions, or with a replica of every group, nothing is sent. Appended never waits.
//
// Calls between nodes carry it rather than NATS: they are acknowledged, and work where NATS does not. The package
// does not know what carries them, nor what a subscription is.
package changes
