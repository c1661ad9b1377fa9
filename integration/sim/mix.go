package sim

import (
	"cmp"
	"hash/fnv"
	"math/rand/v2"
	"slices"
	"strings"
)

// Mix says which features a seed uses. A feature is a kind of fault, of client, of operator action,
// or a point of package buggify, and is named "category/kind". Each seed uses few, so that each
// gets much of the run, and no feature always hides the effects of another (Groce et al., "Swarm
// Testing", 2012).
type Mix struct {
	Seed uint64
	// On and Off name features, or whole categories as "category/". They override the seed, and
	// change nothing about the other features.
	On, Off []string
}

// Has reports whether the mix enables a feature of probability 1/n.
func (m Mix) Has(feature string, n int) bool {
	return m.override(feature, m.lot(feature)%uint64(n) == 0)
}

// Choose returns n of the kinds of a category, before the overrides.
func (m Mix) Choose(category string, n int, kinds []string) (chosen []string) {
	kinds = slices.SortedFunc(slices.Values(kinds), func(a, b string) int { return cmp.Compare(m.lot(category+"/"+a), m.lot(category+"/"+b)) })
	for i, kind := range kinds {
		if m.override(category+"/"+kind, i < n) {
			chosen = append(chosen, kind)
		}
	}
	return chosen
}

func (m Mix) override(feature string, drawn bool) bool {
	names := func(name string) bool {
		return name == feature || strings.HasSuffix(name, "/") && strings.HasPrefix(feature, name)
	}
	return (drawn || slices.ContainsFunc(m.On, names)) && !slices.ContainsFunc(m.Off, names)
}

func (m Mix) lot(feature string) uint64 { return seeded(m.Seed, feature).Uint64() }

// seeded returns the random numbers of a seed for one purpose.
func seeded(seed uint64, purpose string) *rand.Rand {
	h := fnv.New64a()
	h.Write([]byte(purpose))
	return rand.New(rand.NewPCG(seed, h.Sum64()))
}
