package config

import (
	"cmp"
	"fmt"
	"os"

	"github.com/spf13/pflag"
	"github.com/spf13/viper"

	"ursula/core/httpapi"
	"ursula/core/node/setup"
)

// Engine is the name under which callers of server.Run knew setup.Engine in release 0.1.
type Engine = setup.Engine

// The engines, under the names of release 0.1.
const (
	EngineRaftWAL    = setup.RaftWAL
	EngineRaftMemory = setup.RaftMemory
	EngineMemory     = setup.Memory
)

// Room is the name of setup.Room in release 0.1.
type Room = setup.Room

// ResponseOptions is what Config.Responses returns. In release 0.2 it was Options of package
// core/protocol.
type ResponseOptions = httpapi.Options

// LeadRoom returns Room with its defaults filled in.
func (c Config) LeadRoom() Room {
	return c.Room.OrDefault(c.SegmentBytes, int64(c.Hot.FlushAt*float64(c.Hot.Bytes)))
}

// Evict returns the fraction at which flushed bytes leave memory: EvictAt, or its deprecated alias.
func (h Hot) Evict() float64 { return cmp.Or(h.ShedAt, h.EvictAt) }

// former returns the key under its deprecated name, or unchanged if it was never renamed.
func (k key) former() key {
	if k.name == "evict-at" {
		k.name = "shed-at"
	}
	return k
}

func addFormerFlags(flags *pflag.FlagSet, keys []key, shown *Config) {
	for _, k := range keys {
		if former := k.former(); former.name != k.name {
			flags.VarPF(former.value(shown), former.name, "", "deprecated: use --"+k.name).Hidden = true
		}
	}
}

// fillFormer sets a key from its deprecated name, unless a higher-ranking source has the current
// one. Both in one source are an error.
func (l *Loaded) fillFormer(k key, v *viper.Viper, flags *pflag.FlagSet, path string) error {
	former := k.former()
	if former.name == k.name {
		return nil
	}
	raw, precedence := lookUp(former, v, flags)
	if precedence == 0 {
		return nil
	}
	from := origin(former, v, flags, path)
	l.Warnings = append(l.Warnings, fmt.Sprintf("%s (%s) is deprecated: use %s", former.name, from, k.name))
	switch _, current := lookUp(k, v, flags); {
	case current > precedence:
		return nil
	case current == precedence:
		return fmt.Errorf("%s (%s) is the deprecated name of %s: give only one of them", former.name, from, k.name)
	}
	l.origins[k.name] = from
	if err := set(k.value(&l.Config), raw); err != nil {
		return fmt.Errorf("%s (%s): %w", former.name, from, err)
	}
	return nil
}

// lookUp returns the value that a key was given, and the precedence of its source: 0 if there is
// none.
func lookUp(k key, v *viper.Viper, flags *pflag.FlagSet) (raw any, precedence int) {
	switch {
	case flags.Changed(k.name):
		return flags.Lookup(k.name).Value.String(), 3
	case os.Getenv(k.env()) != "":
		return os.Getenv(k.env()), 2
	case v.InConfig(k.name):
		return v.Get(k.name), 1
	}
	return nil, 0
}
