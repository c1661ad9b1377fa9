package config

import (
	"slices"
	"strings"
	"testing"

	"ursula/core/httpapi/origins"
)

func TestWhichPagesAServerAllows(t *testing.T) {
	const tokens = "--auth=tokens --auth-tokens=f"
	for args, want := range map[string]string{
		"":                                origins.Loopback,
		"--insecure --listen=:1":          origins.Loopback,
		"--cors-origin=*":                 "*",
		"--cors-origin=https://a.example": "https://a.example",
		tokens:                            "*",
		"--config=" + file(t, mustLoad(t).TOML()):                                                            origins.Loopback,
		"--auth=none --config=" + file(t, mustLoad(t, strings.Fields(tokens)...).TOML()) + " --auth-tokens=": origins.Loopback,
	} {
		o := mustLoad(t, strings.Fields(args)...).Config.Responses()
		if !slices.Equal(o.Origins, []string{want}) || o.RefuseForeignReads == (args == tokens) {
			t.Errorf("%s: %q, and foreign reads are refused: %t", args, o.Origins, o.RefuseForeignReads)
		}
	}
	for _, args := range []string{"--cors-origin=auto,https://a.example", "--cors-origin=" + origins.Loopback, "--cors-credentials"} {
		if _, err := load(t, args); err == nil || !strings.Contains(err.Error(), "cors-origin") {
			t.Errorf("%s: %v", args, err)
		}
	}
}
