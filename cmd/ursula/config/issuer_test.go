package config

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/pflag"
)

func TestInvalidIssuerSettingsAreNamed(t *testing.T) {
	const jwt = "--auth=jwt --auth-issuer=https://login.example --auth-audience=a --policy=p "
	for args, want := range map[string]string{
		jwt + "--auth-jwks-url=https://login.example/keys?p=b2c": "",
		jwt + "--auth-jwks-url=login.example/keys":               "auth-jwks-url: it is not a URL",
		jwt + "--auth-jwks-refresh=0s":                           "0s is not between 1s and",
		jwt + "--auth-leeway=2h":                                 "2h is not between 0s and 1h",
		jwt + "--auth-audience=a,*":                              "beside *",
		jwt + "--auth-audience=[]":                               "names no audience",
		jwt + "--auth-audience=['a',1]":                          "not text in quotes",
		"--auth-jwks-url=https://login.example/keys":             "need --auth jwt",
		"--auth-leeway=0s":                                       "need --auth jwt",
	} {
		flags := pflag.NewFlagSet("test", pflag.ContinueOnError)
		AddFlags(flags)
		err := flags.Parse(strings.Fields(args))
		if err == nil {
			_, err = Load(flags)
		}
		if (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", args, err, want)
		}
	}
}

func TestAudiencesWithCommas(t *testing.T) {
	for _, c := range []struct {
		setting string
		want    []string
		warns   bool
	}{
		{`"a"`, []string{"a"}, false},
		{`"a, b,c"`, []string{"a", "b", "c"}, false},
		{`["a", "b"]`, []string{"a", "b"}, false},
		{`"CN=a,O=b"`, []string{"CN=a", "O=b"}, true},
		{`["CN=a,O=b", "https://a/?b&c"]`, []string{"CN=a,O=b", "https://a/?b&c"}, false},
		{`'["CN=a,O=b"]'`, []string{"CN=a,O=b"}, false}, // as in a flag or a variable
	} {
		text := "auth = 'jwt'\npolicy = 'p'\nauth-issuer = 'https://login.example'\nauth-audience = " + c.setting
		for range 2 { // the second time as it is printed
			path := filepath.Join(t.TempDir(), "ursula.toml")
			if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
				t.Fatal(err)
			}
			flags := pflag.NewFlagSet("test", pflag.ContinueOnError)
			AddFlags(flags)
			if err := flags.Set(fileFlag, path); err != nil {
				t.Fatal(err)
			}
			l, err := Load(flags)
			got, warns := l.Config.Access.Audiences(), strings.Contains(strings.Join(l.Warnings, "\n"), "auth-audience")
			if err != nil || !slices.Equal(got, c.want) || warns != c.warns {
				t.Errorf("%s: %q, warnings %q, error %v", c.setting, got, l.Warnings, err)
			}
			text = l.TOML()
		}
	}
}
