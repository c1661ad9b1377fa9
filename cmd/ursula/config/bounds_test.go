package config

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/spf13/pflag"
)

// loadText returns the error of loading a configuration file.
func loadText(t *testing.T, text string) error {
	t.Helper()
	path, flags := filepath.Join(t.TempDir(), "ursula.toml"), pflag.NewFlagSet("", pflag.ContinueOnError)
	AddFlags(flags)
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := flags.Set(fileFlag, path); err != nil {
		t.Fatal(err)
	}
	_, err := Load(flags)
	return err
}

func TestDeepNestingIsRefused(t *testing.T) {
	deep := strings.Repeat("[", 2_000_000)
	for want, text := range map[string]string{
		"nested more than": "peers = " + deep,
		"is not an array":  `peers = "['a', ` + deep + `"`, // a string is parsed again
	} {
		if err := loadText(t, text); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%.200v, want %q", err, want)
		}
	}
}

func TestErrorsAbbreviateLongValues(t *testing.T) {
	for _, text := range []string{"max-body = 'LONG'", "log-level = 'LONG'", "groups = ['LONG']", "LONG = 1"} {
		err := loadText(t, strings.ReplaceAll(text, "LONG", strings.Repeat("x", 5000)))
		if err == nil || len(err.Error()) > 1000 {
			t.Errorf("%s: %.1100v", text, err)
		}
	}
}
