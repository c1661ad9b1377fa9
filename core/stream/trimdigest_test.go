package stream

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"testing"

	"ursula/core/base/feature"
)

// trimmedStream returns a machine at a feature version with a flushed stream that is trimmed before
// a message, and the stream's messages.
func trimmedStream(t *testing.T, featureVersion uint64, contentType string, count, trimmed int) (m *Machine, messages [][]byte) {
	t.Helper()
	m = OldestMachine(0)
	m.UseIndex(newIndex(1))
	m.Apply(&Command{Op: OpUpgrade, FeatureVersion: featureVersion}, nil)
	for i := range count {
		messages = append(messages, fmt.Appendf(nil, "\"text%02d\",\n", i))
	}
	data := bytes.Join(messages, nil)
	r, _ := m.Apply(&Command{Op: OpCreate, Name: "v1/s", ContentType: contentType, Data: data, Expiry: Forever()}, nil)
	m.Apply(&Command{Op: OpFlush, Flush: &Flush{Object: 1, Ranges: []FlushedRange{{Name: "v1/s", ID: r.Info.ID, To: uint64(len(data))}}}}, nil)
	trim := &Command{Op: OpTrim, Name: "v1/s", ID: r.Info.ID, Position: uint64(trimmed * len(messages[0])), Before: new(uint64(trimmed)), Automatic: true}
	if r, _ := m.Apply(trim, nil); r.Err != nil {
		t.Fatal(r.Err)
	}
	return m, messages
}

func portable(t *testing.T, m *Machine) []byte {
	t.Helper()
	var b bytes.Buffer
	if _, err := m.Freeze().WriteTo(&b); err != nil {
		t.Fatal(err)
	}
	return b.Bytes()
}

// A stream that was trimmed under the old rule, and has left memory since, ends like one that is
// trimmed under the new rule.
func TestATrimRestartsOnlyADigestWithTrimmedBytes(t *testing.T) {
	for _, contentType := range []string{DefaultContentType, "application/json"} {
		hashed := func(messages [][]byte) []byte {
			if IsJSON(contentType) {
				return AppendLines(nil, bytes.Join(messages, nil))
			}
			return bytes.Join(messages, nil)
		}
		for _, count := range []int{1, 6, 7, 8, 13, 32, 64} {
			for trimmed := range count + 1 {
				m, messages := trimmedStream(t, feature.Identity, contentType, count, trimmed)
				restarts, from := len(hashed(messages))%sha256.BlockSize > len(hashed(messages[trimmed:])), 0
				if restarts {
					from = trimmed
				}
				if d := digestOf(m, "v1/s"); d.From != uint64(from*len(messages[0])) || d.Sum() != sha256.Sum256(hashed(messages[from:])) {
					t.Fatalf("%s, %d of %d trimmed: a wrong digest from %d on", contentType, trimmed, count, d.From)
				}
				if trimmed > 0 && bytes.Contains(portable(t, m), messages[trimmed-1][5:8]) {
					t.Fatalf("%s, %d of %d trimmed: the state has a trimmed message", contentType, trimmed, count)
				}

				old, _ := trimmedStream(t, feature.Identity-1, contentType, count, trimmed)
				if from := digestOf(old, "v1/s").From; from != 0 {
					t.Fatalf("the old rule has restarted the digest at %d", from)
				}
				spillNow(t, old, SpillOptions{})
				old.Apply(&Command{Op: OpUpgrade, FeatureVersion: feature.Identity}, nil)
				base, found := old.Cut(Base{}).Next(), false
				err := old.Freeze().EachTrimmedDigest(func(c *Command) bool {
					r, _ := old.Apply(c, nil)
					found = r.Err == nil
					return true
				})
				if err != nil || found != restarts || old.Cut(base).Empty() == restarts || !bytes.Equal(portable(t, old), portable(t, m)) {
					t.Fatalf("%s, %d of %d trimmed under the old rule: found %v, want %v: %v", contentType, trimmed, count, found, restarts, err)
				}
			}
		}
	}
}
