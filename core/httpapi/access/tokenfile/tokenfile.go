// Package tokenfile authenticates clients by random tokens. The token file stores only their
// hashes, so reading the file does not reveal the tokens.
package tokenfile

import (
	"crypto/rand"
	"crypto/sha256"
	"crypto/subtle"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"fmt"
	"time"

	"github.com/pelletier/go-toml/v2"
	"golang.org/x/text/unicode/norm"

	"ursula/core/base/tomlfile"
	"ursula/core/httpapi/access/policy"
)

// maxTokens is the most tokens that a token file may have. It bounds the time of Tokens.Find, which
// compares a token with every entry.
const maxTokens = 10_000

// Entry is one [[token]] table of a token file. It has the token's hash, and not the token itself.
type Entry struct {
	Subject string    `toml:"subject"`
	SHA256  string    `toml:"sha256"` // in hexadecimal digits
	Groups  []string  `toml:"groups,omitempty"`
	Expires time.Time `toml:"expires,omitempty"` // zero: never
}

type file struct {
	Token []Entry `toml:"token"`
}

// TOML returns the entry as text to append to a token file. It returns an error if the entry is
// invalid.
func (e Entry) TOML() ([]byte, error) {
	if _, err := e.token(); err != nil {
		return nil, err
	}
	text, err := toml.Marshal(file{[]Entry{e}})
	if !e.Expires.IsZero() { // with omitempty, go-toml omits even a nonzero time.Time
		text = fmt.Appendf(text, "expires = %s\n", e.Expires.UTC().Format(time.RFC3339))
	}
	return append([]byte("\n"), text...), err
}

// Tokens holds the parsed entries of a token file.
type Tokens struct{ known []token }

type token struct {
	hash [sha256.Size]byte
	who  policy.Principal
}

// New returns a random token, and the hash for its entry.
func New() (text, hash string) {
	var random [32]byte
	_, _ = rand.Read(random[:]) // never fails
	text = "ursula_" + base64.RawURLEncoding.EncodeToString(random[:])
	sum := sha256.Sum256([]byte(text))
	return text, hex.EncodeToString(sum[:])
}

// Parse parses the text of a token file.
func Parse(text []byte) (*Tokens, error) {
	f, _, err := policy.DecodeLists[file](text, policy.Lists{Items: []string{"groups"}})
	if err != nil {
		return nil, err
	}
	if len(f.Token) > maxTokens {
		return nil, fmt.Errorf("%d tokens are more than %d: use --auth jwt", len(f.Token), maxTokens)
	}
	var written struct { // distinguishes an omitted key from a zero value
		Token []struct{ Subject, SHA256, Groups, Expires any }
	}
	if err := tomlfile.Decode(text, &written); err != nil {
		return nil, err
	}
	if len(written.Token) != len(f.Token) {
		return nil, errors.New("write [[token]] in lower case")
	}
	t := &Tokens{}
	for i, e := range f.Token {
		known, err := e.token()
		if e.Expires.IsZero() && written.Token[i].Expires != nil {
			err = errors.New("expires is the zero time: give a time, or omit the key for a token that never expires")
		}
		if err != nil {
			return nil, fmt.Errorf("[[token]] %d: %w", i+1, err)
		}
		t.known = append(t.known, known)
	}
	return t, nil
}

// Warnings returns a message for each token file entry that is ignored because a later entry has
// the same hash, and for each name that looks like one of the policy file and differs from it.
// These are not errors, so that existing files stay valid.
func (t *Tokens) Warnings() (all []string) {
	numbers := map[[sha256.Size]byte]int{}
	for i, known := range t.known {
		if earlier := numbers[known.hash]; earlier > 0 {
			all = append(all, fmt.Sprintf("[[token]] %d is ignored: [[token]] %d has the same sha256", earlier, i+1))
		}
		numbers[known.hash] = i + 1
		for _, name := range append([]string{known.who.Subject}, known.who.Groups...) {
			if !norm.NFC.IsNormalString(name) {
				all = append(all, fmt.Sprintf("[[token]] %d: %+.256q is not in Unicode's composed form (NFC), so rules for %+.256q do not match it",
					i+1, name, norm.NFC.String(name)))
			}
		}
	}
	return all
}

func (e *Entry) token() (t token, err error) {
	hash, err := hex.DecodeString(e.SHA256)
	if err != nil || len(hash) != sha256.Size {
		return t, errors.New("sha256 is not the SHA-256 hash of a token in 64 hexadecimal digits")
	}
	if e.Subject == "" || e.Subject == policy.Everyone {
		return t, errors.New("subject must name the client")
	}
	copy(t.hash[:], hash)
	t.who = policy.Principal{Kind: policy.FileToken, Subject: e.Subject, Groups: e.Groups, Until: e.Expires}
	return t, nil
}

// Find returns the principal that holds the given token, or nil. Its running time reveals nothing
// about the tokens.
func (t *Tokens) Find(text string) *policy.Principal {
	hash := sha256.Sum256([]byte(text))
	var found *policy.Principal
	for i := range t.known {
		if subtle.ConstantTimeCompare(hash[:], t.known[i].hash[:]) == 1 {
			found = &t.known[i].who
		}
	}
	return found
}
