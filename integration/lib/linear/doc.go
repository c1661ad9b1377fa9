// Package linear checks that client histories are linearizable: some order of all operations,
// consistent with real time, must explain every response.
//
// It defines the tokens that identify appends, the history and its file format, and sequential
// models of a stream and of a bucket for the Porcupine checker. Direct checks, which need no
// search, name the kind of violation:
//
//   - an acknowledged append is in the final content (lost), once (doubled), where
//     its answer said (misplaced), and after all that was acknowledged before it was
//     sent (reordered); nothing else is there (invented), no append in part (torn).
//     A read of a part of the stream has the same appends at the same positions;
//   - a live reader received the content from where it began, without a gap and
//     without a repetition (gapped);
//   - once anyone has seen the tail at some offset, no later response that reports
//     the tail is behind it (receded);
//   - a stream with a TTL exists until the TTL has passed since its last use, less
//     the clock skew (vanished), and is gone after the TTL plus the skew plus
//     an eighth of the TTL (lingered);
//   - a position keeps its offset (renamed). New bytes get a higher incarnation after
//     a start that may have lost data (reused), and never otherwise (renewed);
//   - at the end all nodes give the same answer (diverged).
//
// An operation without a definite response may take effect at any later time up to its Deadline, or
// never. A definite rejection has no effect. The search lets a stream with a TTL expire once, at
// any time; a direct check verifies the time.
//
// Two streams that only transactions write, always with the same data, count as one stream, so
// their reads reveal a partial or duplicated transaction. A series of snapshots that each add one
// append also counts as a stream: publishing is an append, and fetching the newest snapshot is a
// full read.
//
// Apart from the search's CPU limit, the checks are pure functions of the history, and independent
// of HTTP, nodes and injected faults. The tests plant errors in a recorded history to show that
// each check detects them.
package linear
