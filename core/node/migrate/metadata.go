package migrate

import (
	"encoding/binary"
	"encoding/json"
	"errors"
	"io/fs"
	"path"
	"slices"
	"strings"

	"ursula/core/storage/vfs"
	"ursula/core/stream"
)

// convertMetadata returns today's value of a metadata entry. Only the links of subscriptions changed:
// version 2 adds the incarnation of the cursor (docs/formats/subscription.md).
func convertMetadata(key string, value []byte) []byte {
	const oldSize, oldVersion, version = 18, 1, 2
	if !strings.HasPrefix(key, "link/") || len(value) != oldSize || value[0] != oldVersion {
		return value
	}
	var incarnation uint64
	if streamID := binary.BigEndian.Uint64(value[2:]); streamID != 0 {
		incarnation = stream.LegacyIncarnation
	}
	return binary.BigEndian.AppendUint64(slices.Concat([]byte{version}, value[1:]), incarnation)
}

// convertMembers renames the field of members.json that has the member list.
func convertMembers(o *Options) error {
	name := path.Join(o.Dir, membersFile)
	content, err := vfs.ReadFile(o.FS, name, 1<<20)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	var fields map[string]json.RawMessage
	if json.Unmarshal(content, &fields) != nil || fields["roster"] == nil {
		return nil // converted already, or damaged, which the file's reader reports
	}
	fields["member_list"] = fields["roster"]
	delete(fields, "roster")
	if content, err = json.Marshal(fields); err != nil {
		return err
	}
	return vfs.ReplaceFile(o.FS, name, content)
}
