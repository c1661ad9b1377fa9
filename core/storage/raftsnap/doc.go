// Package raftsnap keeps the snapshots of one group as files.
//
// A Store owns a directory. A snapshot becomes visible when it is complete and
// durable, and never before: it is written under a temporary name, synced,
// renamed, and the directory synced. Its content is checksummed block by block
// and a reader returns only verified bytes. A new snapshot replaces the older one; readers
// that have the older one open can finish.
//
// The package does not know what a snapshot contains, nor Raft: the caller
// gives an order (a sequence number) and an opaque description.
package raftsnap
