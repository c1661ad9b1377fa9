package config

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func refusesPort(t *testing.T, args ...string) bool {
	t.Helper()
	_, err := load(t, args...)
	if err != nil && !strings.Contains(err.Error(), "URSULA_CLUSTER_INSECURE=true") {
		t.Fatalf("%q: %v", args, err)
	}
	return err != nil
}

func TestAClusterPortThatOtherHostsReachNeedsCertificates(t *testing.T) {
	for args, want := range map[string]bool{
		"--cluster-listen=127.0.0.2:1":                                        false,
		"--cluster-listen=[::1]:1":                                            false,
		"--cluster-listen=localhost:1":                                        false,
		"--cluster-listen=:1":                                                 true,
		"--cluster-listen=[::]:1":                                             true,
		"--cluster-listen=node1:1":                                            true,
		"--cluster-listen=192.0.2.1:1 --insecure":                             true,
		"--cluster-listen=192.0.2.1:1 --auth=tokens --auth-tokens=f":          true,
		"--cluster-listen=:1 --cluster-insecure":                              false,
		"--cluster-listen=:1 --cluster-cert=a --cluster-key=b --cluster-ca=c": false,
	} {
		if got := refusesPort(t, strings.Fields(args)...); got != want {
			t.Errorf("%s is refused: %t, want %t", args, got, want)
		}
	}
	t.Setenv("URSULA_CLUSTER_INSECURE", "true")
	if refusesPort(t, "--cluster-listen=:1") {
		t.Error("the variable has no effect")
	}
	if _, err := load(t, "--cluster-listen=:1", "--listen=:2"); err == nil {
		t.Error("the variable also opens the client port")
	}
}

func TestAnAgentsNodeKeepsItsMode(t *testing.T) {
	for wanted, want := range map[string]bool{`{"nodes":["a"]}`: false, `{"nodes":["a"],"tls":true}`: true, `{"nodes":`: true} {
		data := t.TempDir()
		if err := os.WriteFile(filepath.Join(data, "wanted.json"), []byte(wanted), 0o600); err != nil {
			t.Fatal(err)
		}
		if got := refusesPort(t, "--cluster-listen=:1", "--data", data); got != want {
			t.Errorf("with %s, the port is refused: %t, want %t", wanted, got, want)
		}
		if !refusesPort(t, "--cluster-listen=:1", "--data", data, "--cluster-insecure=false") {
			t.Errorf("%s overrides the setting", wanted)
		}
	}
}
