package policy

import (
	"bytes"
	"fmt"
	"maps"
	"slices"

	"golang.org/x/text/unicode/norm"
)

// spelling finds the names of a policy file that are written in another Unicode form than NFC.
// Keyboards and most programs produce NFC, and names are compared byte by byte, so their rule would
// look right and match nothing. Matching both forms instead could give one client the streams of
// another.
//
// A name that is written with escapes is accepted, because its form is deliberate.
type spelling struct {
	text     []byte // the file in UTF-8
	searches int    // names that were searched for in text
	mistakes *problems
}

// maxSearches bounds the time that a large file with many escaped names takes.
const maxSearches = 1000

// check adds a mistake for each such key or string in a decoded TOML value.
func (s *spelling) check(value any) {
	switch v := value.(type) {
	case map[string]any:
		for _, key := range slices.Sorted(maps.Keys(v)) {
			s.check(key)
			s.check(v[key])
		}
	case []any:
		for _, item := range v {
			s.check(item)
		}
	case string:
		if norm.NFC.IsNormalString(v) || s.searches == maxSearches {
			return
		}
		s.searches++
		if bytes.Contains(s.text, []byte(v)) {
			s.mistakes.add(fmt.Errorf("%q is not in Unicode's composed form (NFC), which clients usually send: write %+q, or %+q if the name really has this form", v, norm.NFC.String(v), v))
		}
	}
}
