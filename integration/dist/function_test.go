package dist_test

import (
	"archive/zip"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// startsAsFunction runs what AWS Lambda gets, up to where it looks for AWS Lambda.
func startsAsFunction(t *testing.T, dist string) {
	t.Helper()
	program := unpack(t, filepath.Join(dist, "ursula-lambda_"+version+"_linux_"+awsArch()+".zip"), "bootstrap")
	cmd := exec.CommandContext(t.Context(), launcher(), program)
	cmd.Env = []string{"URSULA_COLD=dir:" + filepath.Dir(program), "URSULA_INSECURE=true"}
	if said, err := cmd.CombinedOutput(); err == nil || !strings.Contains(string(said), "AWS_LAMBDA_RUNTIME_API") {
		t.Errorf("%v: %s", err, said)
	}
}

// unpack returns the path of a file from an archive, with the mode that it has there.
func unpack(t *testing.T, archive, name string) string {
	t.Helper()
	files, err := zip.OpenReader(archive)
	if err != nil {
		t.Fatal(err)
	}
	defer files.Close()
	from, err := files.Open(name)
	if err != nil {
		t.Fatal(err)
	}
	defer from.Close()
	info, err := from.Stat()
	if err != nil {
		t.Fatal(err)
	}
	content, err := io.ReadAll(from)
	path := filepath.Join(t.TempDir(), name)
	if err == nil {
		err = os.WriteFile(path, content, info.Mode())
	}
	if err != nil {
		t.Fatal(err)
	}
	return path
}
