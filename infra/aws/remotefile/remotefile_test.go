package remotefile

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/objstore"
	"ursula/infra/aws/s3"
	"ursula/infra/aws/s3/s3test"
	"ursula/infra/aws/secrets"
	"ursula/infra/aws/secrets/secretstest"
	"ursula/integration/lib/s3server"
	"ursula/integration/lib/testtier"
)

const _ = testtier.SlowPackage

func expect(t *testing.T, path, want string) {
	t.Helper()
	if text, err := os.ReadFile(path); string(text) != want {
		t.Errorf("the copy is %q, want %q (%v)", text, want, err)
	}
}

// TestCopiesFollowTheirOriginals changes a secret and an object, and takes the secret away.
func TestCopiesFollowTheirOriginals(t *testing.T) {
	manager := secretstest.Start(t)
	options := s3test.Options(t, s3server.Start(t)) // its credentials are good for both
	options.Prefix, options.Region = "", "us-east-1"
	objects := s3test.Open(t, options)
	tokens, err := secrets.Open(t.Context(), "ursula/tokens", options.Region)
	if err != nil {
		t.Fatal(err)
	}
	c := New(t.TempDir(), options)
	if local := c.Path("/etc/ursula/url.key"); local != "/etc/ursula/url.key" {
		t.Errorf("a file of this machine is at %s", local)
	}
	secret, policy := c.Path("secret:ursula/tokens"), c.Path("s3://"+options.Bucket+"/deploy/policy.toml")

	unreadable := func() {
		t.Helper()
		if err := c.Fetch(t.Context()); err == nil || !strings.Contains(err.Error(), "secret:ursula/tokens: ") {
			t.Errorf("there is no secret, and the error is %v", err)
		}
	}
	unreadable()
	var version objstore.Version
	for _, round := range []string{"first", "second"} {
		if err := tokens.Write(t.Context(), version, []byte(round+" tokens")); err != nil {
			t.Fatal(err)
		}
		if err := objects.Put(t.Context(), "deploy/policy.toml", []byte(round+" policy")); err != nil {
			t.Fatal(err)
		}
		if err := c.Fetch(t.Context()); err != nil {
			t.Fatal(err)
		}
		expect(t, secret, round+" tokens")
		expect(t, policy, round+" policy")
		if _, version, err = tokens.Read(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	manager.Delete("ursula/tokens")
	unreadable()
	expect(t, secret, "second tokens")
}

// TestAnOriginalThatIsSilent keeps no copy from being replaced when it answers again: a connection
// may have died without a word.
func TestAnOriginalThatIsSilent(t *testing.T) {
	path := filepath.Join(t.TempDir(), "copy")
	synctest.Test(t, func(t *testing.T) {
		c, silent := New(t.TempDir(), s3.Options{}), true
		c.copies["secret:tokens"] = &copied{path: path, read: func(ctx context.Context) ([]byte, error) {
			if silent {
				silent = false
				<-ctx.Done()
				return nil, ctx.Err()
			}
			return []byte("new tokens"), nil
		}}
		go c.Keep(t.Context(), slog.New(slog.DiscardHandler))
		time.Sleep(time.Minute)
		if text, err := os.ReadFile(path); string(text) != "new tokens" {
			t.Errorf("the copy has %q, %v", text, err)
		}
	})
}

// TestSettingsOfAWSThatAreWrong are an error each time, and no crash.
func TestSettingsOfAWSThatAreWrong(t *testing.T) {
	t.Setenv("AWS_PROFILE", "missing")
	t.Setenv("AWS_CONFIG_FILE", filepath.Join(t.TempDir(), "config"))
	c := New(t.TempDir(), s3.Options{})
	c.Path("secret:tokens")
	for range 2 {
		if err := c.Fetch(t.Context()); err == nil {
			t.Error("there is no error")
		}
	}
}

func TestAnObjectMayHaveAnyName(t *testing.T) {
	options := s3test.Options(t, s3server.Start(t))
	options.Prefix = ""
	for key, want := range map[string]error{
		"tokens": objstore.ErrNotFound, "My App/v1.2/policy.prod.toml": objstore.ErrNotFound, "": objstore.ErrKey, "deploy/": objstore.ErrKey,
	} {
		c := New(t.TempDir(), options)
		c.Path("s3://" + options.Bucket + "/" + key)
		if err := c.Fetch(t.Context()); !errors.Is(err, want) {
			t.Errorf("%q: %v, want %v", key, err, want)
		}
	}
}

// TestFilesThatBelongTogetherAreReplacedTogether renews a certificate and then its key, which are
// valid if they are equal.
func TestFilesThatBelongTogetherAreReplacedTogether(t *testing.T) {
	c, originals := New(t.TempDir(), s3.Options{}), map[string]string{}
	cert, key, other := c.Path("secret:cert"), c.Path("secret:key"), c.Path("secret:other")
	for name, to := range c.copies {
		to.read = func(context.Context) ([]byte, error) {
			if originals[name] == "" {
				return nil, objstore.ErrNotFound
			}
			return []byte(originals[name]), nil
		}
	}
	c.Check(func(paths []string) error {
		a, err := os.ReadFile(paths[0])
		if b, _ := os.ReadFile(paths[1]); string(a) != string(b) {
			return errors.New("no pair")
		}
		return err
	}, cert, key)
	for _, step := range []struct{ cert, key, copies, unusable string }{
		{"1", "1", "1", ""}, {"2", "1", "1", "secret:cert"}, {"2", "2", "2", ""},
		{"2", "", "2", ""}, {"2", "", "2", ""}, {"2", "", "2", "secret:key"}, {"2", "2", "2", ""},
	} {
		originals["secret:cert"], originals["secret:key"], originals["secret:other"] = step.cert, step.key, step.cert
		if err := c.Fetch(t.Context()); (err == nil) != (step.cert == step.key) || strings.Join(c.Unusable(), " ") != step.unusable {
			t.Errorf("%+v: %v are unusable: %v", step, c.Unusable(), err)
		}
		expect(t, cert, step.copies)
		expect(t, key, step.copies)
		expect(t, other, step.cert)
	}
}
