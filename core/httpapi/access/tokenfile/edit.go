package tokenfile

import (
	"bytes"
	"encoding/hex"
	"errors"
	"reflect"
	"regexp"
	"slices"
)

// Entries returns the entries in the order of the file.
func (t *Tokens) Entries() (all []Entry) {
	for _, known := range t.known {
		all = append(all, Entry{Subject: known.who.Subject, SHA256: hex.EncodeToString(known.hash[:]), Groups: known.who.Groups, Expires: known.who.Until})
	}
	return all
}

var errLayout = errors.New("the file does not have one [[token]] table for each entry: delete the entry with an editor")

// Without returns the text of a token file without the [[token]] entries for which remove returns
// true. The text must already be UTF-8 (see textfile.Decode). The other entries are kept as they
// are written. Lines that hold only a comment are kept too, even inside a removed entry.
func Without(text []byte, remove func(Entry) bool) ([]byte, error) {
	before, err := Parse(text)
	if err != nil {
		return nil, err
	}
	header := regexp.MustCompile(`^\s*\[\[\s*["']?token["']?\s*\]\]`)
	entries, table := before.Entries(), -1
	var kept []byte
	for line := range bytes.Lines(text) {
		if header.Match(line) {
			table++
		}
		if table < 0 || table >= len(entries) || !remove(entries[table]) || bytes.HasPrefix(bytes.TrimSpace(line), []byte("#")) {
			kept = append(kept, line...)
		}
	}
	after, err := Parse(kept)
	if err != nil || !slices.EqualFunc(after.Entries(), slices.DeleteFunc(entries, remove), func(a, b Entry) bool { return reflect.DeepEqual(a, b) }) {
		return nil, errLayout
	}
	return kept, nil
}
