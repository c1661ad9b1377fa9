package dist_test

import (
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"ursula/integration/lib/harness"
	"ursula/integration/lib/testtier"
)

// goesIntoARegistry runs terraform/push-image.sh with a registry on this machine in the place of
// AWS's, which has no repository yet.
func goesIntoARegistry(t *testing.T, dist string) {
	tree := filepath.Dir(dist)
	if !testtier.IsLong() { // the script takes the image for arm64
		if err := os.Link(file(dist, awsArch(), ".image.tar"), file(dist, "arm64", ".image.tar")); err != nil {
			t.Fatal(err)
		}
	}
	said := strings.TrimSpace(run(t, "go", "-C", filepath.Join(tree, "infra", "release"), "tool", "-n", "crane"))
	// On a fresh machine, go reports its downloads first.
	crane := said[strings.LastIndexByte(said, '\n')+1:]
	address := harness.Address(t, "127.0.0.1")
	registry := exec.CommandContext(t.Context(), crane, "registry", "serve", "--address", address)
	log, err := registry.StderrPipe()
	if err == nil {
		err = registry.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	if _, err := log.Read(make([]byte, 1)); err != nil { // it serves
		t.Fatal(err)
	}
	go func() {
		_, _ = io.Copy(io.Discard, log)
		_ = registry.Wait()
	}()

	aws := script(t, `case "$2" in
		describe-repositories) exit 254 ;;
		create-repository) echo `+address+`/"$4" ;;
		get-login-password) echo password ;;
	esac`)
	if err := os.Rename(aws, filepath.Join(filepath.Dir(aws), "aws")); err != nil {
		t.Fatal(err)
	}
	t.Setenv("PATH", filepath.Dir(aws)+":"+os.Getenv("PATH"))
	run(t, filepath.Join(tree, "terraform", "push-image.sh"), "ours")
	if config := run(t, crane, "config", address+"/ours:"+version); !strings.Contains(config, `"architecture":"`+awsArch()+`"`) {
		t.Errorf("the registry has %s", config)
	}
}
