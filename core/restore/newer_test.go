package restore_test

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"errors"
	"hash/crc32"
	"strings"
	"testing"
	"testing/synctest"

	"ursula/core/base/feature"
	"ursula/core/base/formats"
	"ursula/core/cold/manifest"
	"ursula/core/restore"
	"ursula/core/storage/vfs/faultfs"
)

func crc(b []byte) uint32 { return crc32.Checksum(b, crc32.MakeTable(crc32.Castagnoli)) }

func raiseVersion(_ *testing.T, document []byte) []byte {
	return bytes.Replace(document, []byte(`"version":1,`), []byte(`"version":9,`), 1)
}

func raiseObjectVersion(_ *testing.T, object []byte) []byte {
	footer := object[len(object)-56:]
	footer[4] = 9
	binary.LittleEndian.PutUint32(footer, crc(footer[4:]))
	return object
}

// raiseFeatureVersion changes the state of a root, or of a backup's part, and keeps the version of
// the document. Release 0.4 did so.
func raiseFeatureVersion(t *testing.T, data []byte) []byte {
	var document struct{ Content map[string]any }
	decoder := json.NewDecoder(bytes.NewReader(data))
	decoder.UseNumber()
	if err := decoder.Decode(&document); err != nil {
		t.Fatal(err)
	}
	root, part := document.Content["root"].(map[string]any)
	if !part {
		root = document.Content
	}
	root["state"] = []byte{1, 7, 0, 0, 0, 6, 0, 0, 0, 0, 0, feature.Newest + 1} // the counters
	content, err := json.Marshal(document.Content)
	if err == nil {
		data, err = json.Marshal(map[string]any{"version": 1, "checksum": crc(content), "content": json.RawMessage(content)})
	}
	if err != nil {
		t.Fatal(err)
	}
	return data
}

// No command calls what a later release has written damaged, or goes on without it.
func TestANewerStoreIsNotDamaged(t *testing.T) {
	for name, c := range map[string]struct {
		prefix, suffix string // key prefix and suffix
		raise          func(*testing.T, []byte) []byte
		backup         string
	}{
		"identity":                    {"", manifest.IdentityKey, raiseVersion, "b"},
		"root":                        {"g00001/", "root.json", raiseVersion, ""},
		"feature version":             {"g00001/", "root.json", raiseFeatureVersion, ""},
		"backup":                      {"backups/", "g00001.json", raiseVersion, "b"},
		"feature version of a backup": {"backups/", "g00001.json", raiseFeatureVersion, "b"},
		"objects":                     {"g00001/", ".cold", raiseObjectVersion, "b"},
		"metadata":                    {"private/", ".cold", raiseObjectVersion, "b"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newShared(t)
				n := open(t, s.options(t, faultfs.New()))
				fill(t, n)
				backUp(t, n, "b")
				if err := n.Close(); err != nil {
					t.Fatal(err)
				}
				for object, err := range s.List(t.Context(), c.prefix) {
					var data []byte
					if err == nil && strings.HasSuffix(object.Key, c.suffix) {
						if data, _, err = s.Read(t.Context(), object.Key, 1<<20); err == nil {
							err = s.Put(t.Context(), object.Key, c.raise(t, data))
						}
					}
					if err != nil {
						t.Fatal(err)
					}
				}
				errs, to := map[string]error{}, newShared(t)
				_, errs["verify"] = restore.Verify(t.Context(), s)
				_, errs["restore"] = restore.Restore(t.Context(), s,
					restore.Options{Node: to.options(t, faultfs.New()), To: to, Backup: c.backup, Partial: true})
				if c.backup != "" {
					_, errs["copy"] = restore.CopyBackup(t.Context(), s, newShared(t), c.backup)
				}
				if c.prefix == "backups/" {
					_, errs["list"] = restore.ListBackups(t.Context(), s)
				}
				for command, err := range errs {
					if !errors.Is(err, formats.ErrNewer) || strings.Contains(err.Error(), "damaged") || strings.Contains(err.Error(), "corrupt") {
						t.Errorf("%s: %v", command, err)
					}
				}
			})
		})
	}
}
