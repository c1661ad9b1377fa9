package tokenfile

import (
	"crypto/sha256"
	"slices"

	"ursula/core/httpapi/access/policy"
)

// Intersect returns the tokens that t and other both have for the same subject. Each gets the
// common groups and the earlier expiry.
func (t *Tokens) Intersect(other *Tokens) *Tokens {
	both, holders := new(Tokens), other.holders()
	for hash, who := range t.holders() {
		still := holders[hash]
		if still.Subject != who.Subject {
			continue
		}
		stillIn := slices.Sorted(slices.Values(still.Groups))
		who.Groups = slices.DeleteFunc(slices.Clone(who.Groups), func(group string) bool {
			_, found := slices.BinarySearch(stillIn, group)
			return !found
		})
		if who.Until.IsZero() || !still.Until.IsZero() && still.Until.Before(who.Until) {
			who.Until = still.Until
		}
		both.known = append(both.known, token{hash, who})
	}
	return both
}

// holders maps token hashes to principals. As in Find, the last entry for a hash wins.
func (t *Tokens) holders() map[[sha256.Size]byte]policy.Principal {
	all := make(map[[sha256.Size]byte]policy.Principal, len(t.known))
	for _, known := range t.known {
		all[known.hash] = known.who
	}
	return all
}
