package tokencmd

import (
	"bytes"
	"errors"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"ursula/cmd/ursula/usage"
	"ursula/core/httpapi/access/signedurl"
	"ursula/core/httpapi/access/tokenfile"
	"ursula/integration/lib/testtier"
)

const _ = testtier.SlowPackage

// shell runs `token ARGS` and returns what it prints.
func shell(args ...string) (string, error) {
	var out bytes.Buffer
	cmd := New()
	cmd.SilenceErrors, cmd.SilenceUsage = true, true
	cmd.SetArgs(args)
	cmd.SetOut(&out)
	cmd.SetErr(&out)
	err := cmd.Execute()
	return strings.TrimSpace(out.String()), err
}

func TestNewTokensAreInTheFile(t *testing.T) {
	path := filepath.Join(t.TempDir(), "tokens.toml")
	var made []string
	for _, subject := range []string{"backend", `odd "name"`} {
		token, err := shell("new", "--file", path, "--subject", subject, "--groups", "a,b", "--for", "1h")
		if err != nil {
			t.Fatal(err)
		}
		made = append(made, token)
	}
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	tokens, err := tokenfile.Parse(text)
	if err != nil {
		t.Fatalf("%v in\n%s", err, text)
	}
	for i, subject := range []string{"backend", `odd "name"`} {
		if who := tokens.Find(made[i]); who == nil || who.Subject != subject || len(who.Groups) != 2 || who.Until.IsZero() {
			t.Errorf("%s is %+v in\n%s", subject, who, text)
		}
	}
}

func TestMintedURLsAreOfTheirStream(t *testing.T) {
	path := filepath.Join(t.TempDir(), "url.key")
	secret := []byte("a secret of 32 characters or more")
	if err := os.WriteFile(path, secret, 0o600); err != nil {
		t.Fatal(err)
	}
	printed, err := shell("mint", "--url-key", path, "--may", "read,append", "http://localhost:4437/v1/stream/caf%C3%A9%2F1?live=sse")
	if err != nil {
		t.Fatal(err)
	}
	u, err := url.Parse(printed)
	if err != nil || !strings.HasPrefix(printed, "http://localhost:4437/v1/stream/caf%C3%A9%2F1?live=sse&token=") {
		t.Fatalf("%s, %v", printed, err)
	}
	who, err := signedurl.Keys{secret}.Verify(u.Query().Get("token"), time.Now())
	if err != nil || who.Scope.Stream != "café/1" || len(who.Scope.May) != 2 {
		t.Errorf("%+v, %v", who, err)
	}
}

func TestWrongCommandLines(t *testing.T) {
	for _, args := range [][]string{
		{"new", "--subject", "a"}, {"new", "--file", "f"}, {"new", "--file", "f", "--subject", "*"},
		{"mint", "http://localhost/v1/stream/a"}, {"mint", "--url-key", "f", "http://localhost/a"},
		{"mint", "--url-key", "f", "http://localhost/v1/stream/a//b"}, {"mint", "--url-key", "f", "a/b"},
	} {
		_, err := shell(args...)
		if _, ok := errors.AsType[*usage.Error](err); !ok {
			t.Errorf("%q: %v", args, err)
		}
	}
}
