package config

import (
	"strings"
	"testing"
)

func TestSettingsOfALambda(t *testing.T) {
	for _, c := range []struct {
		env  map[string]string
		want string // substring of the error
	}{
		{map[string]string{"COLD": "s3://bucket/cold", "INSECURE": "true", "FORWARD": "https://a.example, http://10.0.0.1:4437/"}, ""},
		{map[string]string{"COLD": "s3://bucket/cold", "INSECURE": "true"}, ""},
		{map[string]string{"COLD": "s3://bucket/cold"}, "auth: everybody"},
		{map[string]string{"INSECURE": "true"}, "cold: a Lambda function reads"},
		{map[string]string{"COLD": "s3://bucket/cold", "INSECURE": "true", "FORWARD": "https://a.example/v1"}, "has a path"},
		{map[string]string{"COLD": "s3://bucket/cold", "INSECURE": "true", "FORWARD": "a.example:4437"}, "is not a URL"},
		{map[string]string{"COLD": "s3://bucket/cold", "AUTH": "tokens"}, "auth-tokens: "},
	} {
		for name := range map[string]bool{"COLD": true, "INSECURE": true, "FORWARD": true, "AUTH": true} {
			t.Setenv("URSULA_"+name, c.env[name])
		}
		loaded, err := LoadForLambda()
		got := loaded.Config
		if c.want == "" && err != nil || c.want != "" && (err == nil || !strings.Contains(err.Error(), c.want)) {
			t.Errorf("%v: %v, want %q", c.env, err, c.want)
		}
		if n := strings.Count(got.Forward, "//"); c.want == "" && len(got.Forwards()) != n {
			t.Errorf("%q are %v", got.Forward, got.Forwards())
		}
	}
}

func TestALambdaSendsToXRayUnlessItHasACollector(t *testing.T) {
	t.Setenv("URSULA_COLD", "s3://bucket/cold")
	t.Setenv("URSULA_INSECURE", "true")
	t.Setenv("OTEL_TRACES_EXPORTER", "xray")
	for _, endpoint := range []string{"", "http://127.0.0.1:4318"} {
		t.Setenv("URSULA_OTLP_ENDPOINT", endpoint)
		loaded, err := LoadForLambda()
		if got := loaded.Config.Traces; err != nil || !got.Enabled() || got.XRay != (endpoint == "") {
			t.Errorf("endpoint %q: %+v, %v", endpoint, got, err)
		}
	}
}
