package terraform_test

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"

	"ursula/integration/lib/harness"
	"ursula/integration/lib/testtier"
)

// pruneVersions hides the versions of a secret that have no label. AWS deletes them after 100 newer
// ones.
func pruneVersions(action string, response []byte) []byte {
	var listing map[string]any
	if action != "ListSecretVersionIds" || json.Unmarshal(response, &listing) != nil {
		return response
	}
	versions, _ := listing["Versions"].([]any)
	listing["Versions"] = slices.DeleteFunc(versions, func(version any) bool {
		labels, _ := version.(map[string]any)["VersionStages"].([]any)
		return len(labels) == 0
	})
	pruned, _ := json.Marshal(listing)
	return pruned
}

// TestApplyKeepsSecrets edits the secrets of release 0.6 until Terraform's versions are gone, and
// applies today's module. Only -replace changes a value, and it never succeeds without doing so.
func TestApplyKeepsSecrets(t *testing.T) {
	testtier.LongOnly(t)
	t.Parallel()
	const versions = "module.storage.aws_secretsmanager_secret_version.this"
	aws := newAccount(t)
	w := prepare(t, "examples/production", aws.intercept(pruneVersions))
	w.shell(`git -C "$1" archive "$3" terraform | tar -x -C "$2"`, source(t), w.top, harness.Commit("0.6"))
	w.attachProvider()
	w.run("init", "-backend=false")
	w.apply("-target=" + versions)
	w.copyModules()
	w.run("init", "-backend=false")

	want := map[string]string{"ursula/tokens": aws.secret("ursula/tokens"), "ursula/url-key": aws.secret("ursula/url-key")}
	edit := func(name, value string) {
		want[name] = value
		aws.call("secretsmanager", "/", "secretsmanager.PutSecretValue", fmt.Sprintf(`{"SecretId": %q, "SecretString": %q}`, name, value))
	}
	keeps := func() {
		t.Helper()
		if changes := w.plan("-target=" + versions); len(changes) > 0 {
			t.Errorf("the next apply makes the changes %q", changes)
		}
		state := w.shell("cat terraform.tfstate")
		for name, value := range want {
			if aws.secret(name) != value {
				t.Fatalf("the apply reset %s", name)
			}
			if strings.Contains(state, value) || strings.Contains(state, "[[token]]") {
				t.Fatal("a secret is in the state")
			}
		}
	}
	replace := func(name string) string { return fmt.Sprintf("-replace=%s[%q]", versions, name) }
	rotate := func(name string) {
		t.Helper()
		w.run("apply", "-auto-approve", "-target="+versions, replace(name))
		value := aws.secret("ursula/" + name)
		if value == want["ursula/"+name] {
			t.Fatalf("-replace did not rotate %s", name)
		}
		want["ursula/"+name] = value
	}
	undecided := func(args ...string) {
		t.Helper()
		out, err := w.try(append([]string{"apply", "-auto-approve", "-json", "-target=" + versions}, args...)...)
		if err == nil || !strings.Contains(errorsOf(out), "nothing is revoked") {
			t.Fatalf("the apply does not say that it kept the value: %v\n%s", err, errorsOf(out))
		}
	}
	edit("ursula/tokens", "the first edit")
	rotate("url-key")
	edit("ursula/tokens", "the second edit")
	undecided() // the version of release 0.6 is pruned
	edit("ursula/tokens", "the third edit")
	keeps()
	rotate("tokens")

	edit("ursula/tokens", "the fourth edit")
	w.run("state", "rm", versions, "module.storage.terraform_data.label")
	undecided(replace("tokens"))
	keeps()
}
