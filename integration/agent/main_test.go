// Package agent proves that `ursula agent` keeps a cluster whole: it runs agents beside real
// servers on this machine, with a supervisor of the test in the place of systemd, while clients
// write and read.
package agent

import (
	"fmt"
	"io"
	"net"
	"os"
	"testing"

	"ursula/integration/lib/harness"
	"ursula/integration/lib/testtier"
)

const _ = testtier.Processes | testtier.StartFirst

// serviceCommand makes the test's binary the command that an agent controls its service with.
const serviceCommand = "service"

func TestMain(m *testing.M) {
	if len(os.Args) == 4 && os.Args[1] == serviceCommand {
		os.Exit(control(os.Args[2], os.Args[3]))
	}
	if len(os.Args) > 1 && os.Args[1] == awsCommand {
		os.Exit(awsCLI(os.Args[2:]))
	}
	harness.Main(m)
}

// control asks the supervisor behind a socket, and returns when it has done it.
func control(socket, verb string) int {
	conn, err := net.Dial("unix", socket)
	if err == nil {
		defer conn.Close()
		fmt.Fprintln(conn, verb)
		said, failed := io.ReadAll(conn)
		if failed == nil && string(said) == done {
			return 0
		}
		err = fmt.Errorf("%s: %v", said, failed)
	}
	fmt.Fprintln(os.Stderr, err)
	return 1
}
