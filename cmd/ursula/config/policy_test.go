package config

import (
	"strings"
	"testing"
)

func TestAnIssuerNeedsAnUnambiguousPolicy(t *testing.T) {
	const jwt = "--auth=jwt --auth-issuer=https://login.example --auth-audience=a "
	named := " --policy=" + file(t, `allow = [{subject = "backend", may = "read", streams = "**"}]`)
	for args, want := range map[string]string{
		jwt:                                        "policy: --auth jwt needs a policy file",
		jwt + "--auth-tokens=f":                    "policy: --auth jwt needs a policy file",
		jwt + "--policy=s3://bucket/policy":        "",
		jwt + named:                                "",
		jwt + "--auth-tokens=f" + named:            `[[allow]]: the subject "backend" may be a token`,
		"--auth=tokens --auth-tokens=f" + named:    "",
		"--auth=tokens --auth-tokens=f":            "",
		jwt + "--policy=" + file(t, "allowed = 1"): "policy: read ",
	} {
		if _, err := load(t, strings.Fields(args)...); (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", args, err, want)
		}
	}
}
