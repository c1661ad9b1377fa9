package stream

import "encoding/binary"

// IsSecretCommand reports whether an encoded command may contain keys or credentials. Those are all
// in metadata entries.
func IsSecretCommand(command []byte) bool { return len(command) == 0 || Op(command[0]) == OpMetadata }

// IsSecretBatch reports whether a log entry has a secret command, or cannot be parsed as a batch.
func IsSecretBatch(entry []byte) bool {
	if len(entry) == 0 || entry[0] != batchVersion {
		return true
	}
	for rest := entry[1:]; len(rest) > 0; {
		if len(rest) < 4 {
			return true
		}
		size := uint64(binary.LittleEndian.Uint32(rest))
		rest = rest[4:]
		if size > uint64(len(rest)) || IsSecretCommand(rest[:size]) {
			return true
		}
		rest = rest[size:]
	}
	return false
}
