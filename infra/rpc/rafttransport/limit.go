package rafttransport

import (
	"slices"

	"github.com/hashicorp/raft"
)

// maxAppendBytes bounds the entries of one request, unless a single one is larger.
const maxAppendBytes = 1 << 20

// position is the place of an entry in a log.
type position struct{ term, index uint64 }

// before is the position before the entries of a request.
func before(r *raft.AppendEntriesRequest) position { return position{r.PrevLogTerm, r.PrevLogEntry} }

// last is the position of the last entry of a request. A follower that accepts the request has
// the leader's log up to there.
func last(r *raft.AppendEntriesRequest) position {
	if n := len(r.Entries); n > 0 {
		return position{r.Entries[n-1].Term, r.Entries[n-1].Index}
	}
	return before(r)
}

// limit shortens a request to the first entries that fit, and at least one. It also lowers the
// commit index to the last of them: a follower takes whatever it has up to the commit index
// for committed, and behind that entry it may have entries of another leader.
func limit(args *raft.AppendEntriesRequest) {
	args.Entries = fitting(args.Entries)
	args.LeaderCommitIndex = min(args.LeaderCommitIndex, last(args).index)
}

// fitting returns the first entries that fit, without a reference to the others.
func fitting(entries []*raft.Log) []*raft.Log {
	n := 0
	for i, entry := range entries {
		if n += len(entry.Data) + len(entry.Extensions); n > maxAppendBytes && i > 0 {
			return slices.Clone(entries[:i])
		}
	}
	return entries
}
