package placement

import (
	"hash/crc32"
	"slices"
	"strings"

	"ursula/control/membership"
)

// Span is a range of log indexes, including both ends. The zero value is empty.
type Span struct {
	From uint64 `json:"f"`
	To   uint64 `json:"t"`
}

// VoterSum says who a group's voters were in a committed part of its log, according to one replica.
// Reports are made at different moments, and followers lag, so voters can be compared only at an
// index that both replicas cover.
type VoterSum struct {
	Span
	Sum uint32 `json:"s"` // a checksum, because every replica is in every report
}

func sumVoters(voters []string, in Span) VoterSum {
	if in == (Span{}) {
		return VoterSum{}
	}
	return VoterSum{in, crc32.ChecksumIEEE([]byte(strings.Join(slices.Sorted(slices.Values(voters)), "\n")))}
}

func (v VoterSum) contradicts(o VoterSum) bool {
	return v.Sum != o.Sum && min(v.From, o.From) > 0 && max(v.From, o.From) <= min(v.To, o.To)
}

// mismatched returns the members whose replicas contradict the leader about the voters. Raft never
// causes that, but a leader of release 0.5 or earlier could adopt a configuration that it had
// failed to store, and pass it on in snapshots.
func mismatched(c claim, logs map[string]Log) (ids []string) {
	own := logs[c.leader]
	for id, l := range logs {
		if l.Voters.contradicts(own.Voters) {
			ids = append(ids, id)
		}
	}
	slices.SortFunc(ids, membership.CompareIDs)
	return ids
}
