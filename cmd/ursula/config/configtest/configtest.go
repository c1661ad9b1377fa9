// Package configtest loads settings for tests that have no command line.
package configtest

import (
	"testing"

	"github.com/spf13/pflag"

	"ursula/cmd/ursula/config"
)

// Load returns the settings of `ursula serve` without any flag.
func Load(t testing.TB) config.Loaded {
	t.Helper()
	flags := pflag.NewFlagSet("serve", pflag.ContinueOnError)
	config.AddFlags(flags)
	loaded, err := config.Load(flags)
	if err != nil {
		t.Fatal(err)
	}
	return loaded
}
