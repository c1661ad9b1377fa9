package message

import "github.com/hashicorp/raft"

// smallestEntry is the size of an entry without data: type, index, term, and two lengths.
const smallestEntry = 5

func (f *fields) appendEntries(r *raft.AppendEntriesRequest) {
	f.header(&r.RPCHeader)
	f.Uint(&r.Term)
	f.Uint(&r.PrevLogEntry)
	f.Uint(&r.PrevLogTerm)
	f.Uint(&r.LeaderCommitIndex)
	f.entries(&r.Entries)
}

func (f *fields) entries(list *[]*raft.Log) {
	n := f.Count(len(*list), smallestEntry)
	if f.Reading {
		*list = makeEntries(n)
	}
	for _, entry := range *list {
		f.entry(entry)
	}
}

// makeEntries allocates twice, for any number of entries.
func makeEntries(n int) []*raft.Log {
	if n == 0 {
		return nil
	}
	entries, list := make([]raft.Log, n), make([]*raft.Log, n)
	for i := range entries {
		list[i] = &entries[i]
	}
	return list
}

func (f *fields) entry(l *raft.Log) {
	kind := byte(l.Type)
	f.Byte(&kind)
	if f.Reading {
		l.Type = raft.LogType(kind)
	}
	f.Uint(&l.Index)
	f.Uint(&l.Term)
	f.Bytes(&l.Data)
	f.Bytes(&l.Extensions)
}

func (f *fields) appended(r *raft.AppendEntriesResponse) {
	f.header(&r.RPCHeader)
	f.Bits(&r.Success, &r.NoRetryBackoff)
	f.Uint(&r.Term)
	f.Uint(&r.LastLog)
}
