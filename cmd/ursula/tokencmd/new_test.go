package tokencmd

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"ursula/core/base/textfile/textfiletest"
	"ursula/core/httpapi/access/tokenfile"
)

func TestNewAppendsInTheEncodingOfTheFile(t *testing.T) {
	path := filepath.Join(t.TempDir(), "tokens.toml")
	for name, before := range textfiletest.Variants("# the tokens of the café\n# no newline at the end") {
		if err := os.WriteFile(path, before, 0o600); err != nil {
			t.Fatal(err)
		}
		earliest := time.Now().Add(90 * 24 * time.Hour).Truncate(time.Second)
		token, err := shell("new", "--file", path, "--subject", "zoë", "--for", "90d")
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		after, _ := os.ReadFile(path)
		tokens, err := tokenfile.Parse(after)
		if err != nil || !bytes.HasPrefix(after, before) {
			t.Fatalf("%s: %q, %v", name, after, err)
		}
		if who := tokens.Find(token); who == nil || who.Subject != "zoë" || who.Until.Before(earliest) {
			t.Errorf("%s: the token is that of %+v", name, who)
		}
	}
}

func TestNewLeavesAFileAloneThatServersWouldRefuse(t *testing.T) {
	path, text := filepath.Join(t.TempDir(), "policy.toml"), "[[allow]]\n"
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	_, err := shell("new", "--file", path, "--subject", "a")
	if after, _ := os.ReadFile(path); err == nil || !strings.Contains(err.Error(), "line 1") || string(after) != text {
		t.Errorf("%q, %v", after, err)
	}
}
