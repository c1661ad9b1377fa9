package message

import "github.com/hashicorp/raft"

func (f *fields) snapshot(r *raft.InstallSnapshotRequest) {
	f.header(&r.RPCHeader)
	version, size := byte(r.SnapshotVersion), uint64(r.Size)
	f.Byte(&version)
	f.Uint(&r.Term)
	f.Uint(&r.LastLogIndex)
	f.Uint(&r.LastLogTerm)
	f.Bytes(&r.Configuration)
	f.Uint(&r.ConfigurationIndex)
	f.Uint(&size)
	if int64(size) < 0 {
		f.Fail("size")
	}
	if f.Reading {
		r.SnapshotVersion, r.Size = raft.SnapshotVersion(version), int64(size)
	}
}

func (f *fields) installed(r *raft.InstallSnapshotResponse) {
	f.header(&r.RPCHeader)
	f.Bits(&r.Success)
	f.Uint(&r.Term)
}
