package tokencmd

import (
	"bytes"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"ursula/core/base/textfile"
	"ursula/core/base/textfile/textfiletest"
	"ursula/core/httpapi/access/signedurl"
)

func entry(subject, digit string) string {
	return fmt.Sprintf("[[token]]\nsubject = %q # café\nsha256 = %q\n", subject, strings.Repeat(digit, 64))
}

func TestRevokeKeepsTheRestOfTheFile(t *testing.T) {
	before := "# clients\n" + entry("ann", "a") + entry("shadowed", "A") + "# about ben\n" + entry("ben", "b") + entry("ann", "c")
	for variant, raw := range textfiletest.Variants(before) {
		file := filepath.Join(t.TempDir(), "tokens.toml")
		if err := os.WriteFile(file, raw, 0o640); err != nil {
			t.Fatal(err)
		}
		if listed, err := shell("list", "--file", file); err != nil || !strings.Contains(listed, "bbbbbbbbbbbb  ben") {
			t.Errorf("%s: %v: %s", variant, err, listed)
		}
		for _, args := range [][]string{{}, {"aaaa"}, {"dddddddddddd"}, {"--subject", "an"}, {"aaaaaaaaaaaa", "--subject", "ann"}} {
			if _, err := shell(append([]string{"revoke", "--file", file}, args...)...); err == nil {
				t.Errorf("%q was accepted", args)
			}
		}
		if _, err := shell("revoke", "--file", file, "--subject", "ann"); err != nil {
			t.Fatalf("%s: %v", variant, err)
		}
		after, _ := os.ReadFile(file)
		text, err := textfile.Decode(after)
		info, _ := os.Stat(file)
		if want := "# clients\n# about ben\n" + entry("ben", "b"); err != nil || strings.ReplaceAll(string(text), "\r\n", "\n") != want ||
			!bytes.Equal(after[:8], raw[:8]) || info.Mode().Perm() != 0o640 {
			t.Errorf("%s: %v, %v: %q", variant, err, info.Mode(), after)
		}
	}
}

func TestConcurrentCommandsLoseNoChange(t *testing.T) {
	file, digits, before := filepath.Join(t.TempDir(), "tokens.toml"), strings.Split("abcdef", ""), ""
	for _, digit := range digits {
		before += entry("old-"+digit, digit)
	}
	if err := os.WriteFile(file, []byte(before), 0o600); err != nil {
		t.Fatal(err)
	}
	var all sync.WaitGroup
	for _, digit := range digits {
		for command, subject := range map[string]string{"revoke": "old-" + digit, "new": "new"} {
			all.Go(func() {
				if _, err := shell(command, "--file", file, "--subject", subject); err != nil {
					t.Error(err)
				}
			})
		}
	}
	all.Wait()
	if listed, err := shell("list", "--file", file); err != nil || strings.Contains(listed, "old") || strings.Count(listed, "new") != len(digits) {
		t.Errorf("%v: %s", err, listed)
	}
	if _, err := shell("revoke", "--file", file, "--subject", "new"); err != nil {
		t.Fatal(err)
	}
	if listed, err := shell("list", "--file", file, "--json"); err != nil || listed != "" {
		t.Errorf("after the last revocation: %v: %s", err, listed)
	}
}

func TestRevokeRefusesAFileThatItCannotEdit(t *testing.T) {
	file := filepath.Join(t.TempDir(), "tokens.toml")
	if err := os.WriteFile(file, fmt.Appendf(nil, `token = [{subject = "ann", sha256 = %q}]`, strings.Repeat("a", 64)), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := shell("revoke", "--file", file, "aaaaaaaaaaaa"); err == nil || !strings.Contains(err.Error(), "editor") {
		t.Error(err)
	}
}

func TestMintAPrefix(t *testing.T) {
	file, secret := filepath.Join(t.TempDir(), "url.key"), []byte("a secret of 32 characters or more")
	if err := os.WriteFile(file, secret, 0o600); err != nil {
		t.Fatal(err)
	}
	for path, want := range map[string]string{
		"/v1/stream/inbox/a%20b/": "/v1/stream/__ds/streams inbox/a b/", "/docs/run": "/docs/streams run", "/docs/key/": "/docs/streams key/",
		"/v1/buckets/docs/stream/a/b/c/": "/v1/buckets/docs/stream/__ds/streams a/b/c/",

		"/v1/stream/": "", "/docs/": "", "/docs": "", "/docs/a?x=1": "", "/v1/stream/a*": "", "/v1/stream/a%2": "",
	} {
		printed, err := shell("mint", "--url-key", file, "--prefix", "http://localhost"+path)
		if err != nil || want == "" {
			if (err != nil) != (want == "") {
				t.Errorf("%s: %q, %v", path, printed, err)
			}
			continue
		}
		u, _ := url.Parse(printed)
		who, err := signedurl.Keys{secret}.Verify(u.Query().Get("token"), time.Now())
		if err != nil || !who.Scope.Prefix || u.Path+" "+who.Scope.Stream != want || u.Query().Get("prefix") != strings.TrimSuffix(who.Scope.Stream, "/")+"/" {
			t.Errorf("%s: %s, %v", path, printed, err)
		}
	}
}
