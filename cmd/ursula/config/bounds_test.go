package config

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/spf13/pflag"
)

func TestDeepNestingIsRefused(t *testing.T) {
	deep := strings.Repeat("[", 2_000_000)
	for want, text := range map[string]string{
		"nested more than": "peers = " + deep,
		"is not an array":  `peers = "['a', ` + deep + `"`, // a string is parsed again
	} {
		path, flags := filepath.Join(t.TempDir(), "ursula.toml"), pflag.NewFlagSet("", pflag.ContinueOnError)
		AddFlags(flags)
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		if err := flags.Set(fileFlag, path); err != nil {
			t.Fatal(err)
		}
		if _, err := Load(flags); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%.200v, want %q", err, want)
		}
	}
}
