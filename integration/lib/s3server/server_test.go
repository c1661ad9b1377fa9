package s3server

import (
	"bufio"
	"errors"
	"net"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"

	"ursula/integration/lib/harness"
	"ursula/integration/lib/testtier"
)

const _ = testtier.SlowPackage

// orphan makes the test's program start a server and say where, as a test that never ends.
const orphan = "URSULA_TEST_S3_ORPHAN"

// TestEndsWithTheProcess kills a process that has started a server.
func TestEndsWithTheProcess(t *testing.T) {
	if os.Getenv(orphan) != "" {
		s := Start(t)
		os.Stdout.WriteString(s.URL + "\n")
		select {}
	}
	cmd := exec.Command(os.Args[0], "-test.run", t.Name()+"$")
	cmd.Env = append(os.Environ(), orphan+"=1", "TMPDIR="+t.TempDir())
	out, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	said, _ := bufio.NewReader(out).ReadString('\n')
	address, ok := strings.CutPrefix(strings.TrimSpace(said), "https://")
	if !ok {
		t.Fatalf("the process said %q", said)
	}
	_ = cmd.Process.Kill()
	_ = cmd.Wait()
	harness.Until(t, "nobody listens at "+address, func() bool {
		conn, err := net.Dial("tcp", address)
		if err == nil {
			conn.Close()
		}
		return errors.Is(err, syscall.ECONNREFUSED)
	})
}
