package main

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"ursula/cmd/ursula/config"
	"ursula/core/node/datadir"
	"ursula/core/node/setup"
	"ursula/core/storage/vfs"
	"ursula/infra/aws/secrets"
	"ursula/infra/aws/secrets/secretstest"
	"ursula/integration/lib/certificate"
)

const someTokens = "[[token]]\nsubject = 'a'\nsha256 = 'aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa'"

// requireCheck runs a check that must pass if want is "", and otherwise fail with that text.
func requireCheck(t *testing.T, args, want string) {
	t.Helper()
	code, stdout, stderr := ursula(t, append([]string{"config", "check"}, strings.Fields(args)...)...)
	if passes := want == ""; (code == exitOK) != passes || strings.Contains(stdout, "is valid") != passes || !strings.Contains(stderr, want) {
		t.Errorf("%s: exit %d, printed %q and %q, want %q", args, code, stdout, stderr, want)
	}
}

func TestTheCheckRefusesWhatAStartRefuses(t *testing.T) {
	own, _ := certificate.Write(t, t.TempDir(), "localhost")
	foreign, _ := certificate.Write(t, t.TempDir(), "localhost")
	t.Chdir(t.TempDir())
	for name, text := range map[string]string{"tokens": someTokens, "latin1": "# caf\xe9", "empty": "", "wrong": "[[alow]]"} {
		if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	running, err := datadir.Claim(datadir.Options{FS: vfs.OS{}, Dir: "member", NodeID: "1", Engine: setup.RaftWAL})
	if err != nil {
		t.Fatal(err)
	}
	defer running.Close()
	if err := running.Form("one", 3, nil); err != nil {
		t.Fatal(err)
	}
	const tokens, member = " --auth=tokens --auth-tokens=", "serve --data=member --cluster-listen=localhost:1"
	clusterTLS := " --cluster-cert=" + own + " --cluster-key=" + own + " --cluster-ca="
	for args, want := range map[string]string{
		"serve":                                     "",
		"serve --cluster-listen=:1":                 "URSULA_CLUSTER_INSECURE=true",
		"serve" + tokens + "tokens":                 "",
		"serve" + tokens + "missing":                "missing",
		"serve" + tokens + "latin1":                 "UTF-8",
		"serve" + tokens + "tokens --policy=wrong":  "alow",
		"serve" + tokens + "tokens --url-key=empty": "empty",
		"serve --tls-cert=empty --tls-key=empty":    "tls-cert",
		"serve --data=member":                       "belongs to a member",
		member:                                      "",
		member + " --node-id=2":                     "--node-id 1",
		member + " --groups=6":                      "3 groups, not 6",
		member + clusterTLS + own:                   "",
		member + clusterTLS + foreign:               "cluster-ca",
		"edge":                                      "needs the cluster address",
		"edge --nodes=a:1":                          "",
		"edge --nodes=a:1" + tokens + "latin1":      "UTF-8",
		"edge --nodes=a:1" + clusterTLS + "empty":   "cluster-ca",
		"lambda": "URSULA_AUTH",
	} {
		requireCheck(t, args, want)
	}
	if err := running.RecordDrill(); err != nil {
		t.Fatal(err)
	}
	requireCheck(t, member, "ctl promote")
	if _, err := os.Stat("data"); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("the check has created a data directory: %v", err)
	}

	t.Setenv("URSULA_COLD", "s3://bucket/cold")
	t.Setenv("URSULA_S3_REGION", "eu-central-1")
	t.Setenv("URSULA_AUTH", "tokens")
	for file, want := range map[string]string{"tokens": "", "latin1": "UTF-8"} {
		t.Setenv("URSULA_AUTH_TOKENS", file)
		requireCheck(t, "lambda", want)
	}
}

func TestTheCheckReadsSecretsAndANodesLastCopies(t *testing.T) {
	manager, data := secretstest.Start(t), t.TempDir()
	const flags = " --auth=tokens --auth-tokens=secret:tokens --s3-region=eu-central-1"
	node, edge := "serve --data="+data+flags, "edge --nodes=a:1"+flags
	requireCheck(t, node, "secret:tokens")
	secret, err := secrets.Open(t.Context(), "tokens", "eu-central-1")
	if err == nil {
		err = secret.Write(t.Context(), "", []byte(someTokens))
	}
	if err != nil {
		t.Fatal(err)
	}
	requireCheck(t, node, "")
	requireCheck(t, edge, "")
	if left, err := os.ReadDir(data); err != nil || len(left) > 0 {
		t.Fatalf("the check has left %v in the data directory: %v", left, err)
	}

	started := config.Default()
	started.Access.Tokens, started.Cold.Store.Region = "secret:tokens", "eu-central-1"
	if err := placeFiles(&started, filepath.Join(data, copiesDir)).Fetch(t.Context()); err != nil {
		t.Fatal(err)
	}
	manager.Delete("tokens")
	requireCheck(t, node, "")
	requireCheck(t, edge, "secret:tokens")
}
