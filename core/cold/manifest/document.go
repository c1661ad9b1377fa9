package manifest

import (
	"encoding/json"
	"fmt"
	"hash/crc32"
)

// Versions of the format. The version of a root is also that of its tables.
const (
	Version = 1
	// VersionOfSplits is that of documents which say what slots a group has. Who does not know splits must not read them: he
	// would miss the streams that moved.
	VersionOfSplits = 2
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// document is the frame of the identity and of roots. The checksum covers the bytes of the
// content as they stand.
type document struct {
	Version  int             `json:"version"`
	Checksum uint32          `json:"checksum"`
	Content  json.RawMessage `json:"content"`
}

func seal(content any) ([]byte, error) {
	encoded, err := json.Marshal(content)
	if err != nil {
		return nil, err
	}
	version := Version
	if d, ok := content.(interface{ divided() bool }); ok && d.divided() {
		version = VersionOfSplits
	}
	return json.Marshal(document{Version: version, Checksum: crc32.Checksum(encoded, castagnoli), Content: encoded})
}

// open decodes the document that lies under key. Errors wrap ErrDamaged, except for
// another version.
func open(key string, data []byte, content any) error {
	var d document
	if err := json.Unmarshal(data, &d); err != nil {
		return fmt.Errorf("%w: %s: %w", ErrDamaged, key, err)
	}
	if d.Version != Version && d.Version != VersionOfSplits {
		return fmt.Errorf("%s has version %d; this build reads %d and %d", key, d.Version, Version, VersionOfSplits)
	}
	if d.Checksum != crc32.Checksum(d.Content, castagnoli) {
		return fmt.Errorf("%w: %s: its checksum does not match", ErrDamaged, key)
	}
	if err := json.Unmarshal(d.Content, content); err != nil {
		return fmt.Errorf("%w: %s: %w", ErrDamaged, key, err)
	}
	return nil
}
