// Package shard keeps the journal of a shard short.
//
// A shard is the set of groups that share one append file. The journal removes a file only
// when no group needs a record in it. So the compactor has the group with the most records
// in the oldest files take a snapshot, and copies the remaining records to the head. It
// handles one group at a time, because the snapshots of all groups at once would slow down
// appends on the same disk.
//
// The package knows neither streams nor Raft: it sees groups and files.
package shard
