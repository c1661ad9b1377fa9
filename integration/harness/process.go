package harness

import (
	"bytes"
	"context"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"
)

// process is a started program.
type process struct {
	cmd     *exec.Cmd
	running context.Context // done once the process is reaped
}

// spawn starts a command. The sockets that it inherits stop listening when it exits.
func spawn(cmd *exec.Cmd, output *os.File, sockets []*net.TCPListener) (*process, error) {
	cmd.Stdout, cmd.Stderr = output, output
	err := cmd.Start()
	for _, file := range cmd.ExtraFiles {
		file.Close()
	}
	if err != nil {
		Unlisten(sockets...)
		return nil, fmt.Errorf("start %v: %w", cmd, err)
	}
	running, exited := context.WithCancel(context.Background())
	go func() {
		_ = cmd.Wait() // the test judges the status in cmd.ProcessState
		Unlisten(sockets...)
		exited()
	}()
	return &process{cmd, running}, nil
}

// await polls until the process is ready. It returns ErrExited if the process exits first.
func (p *process) await(ctx context.Context, ready func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, readyTimeout)
	defer cancel()
	defer context.AfterFunc(p.running, cancel)()
	err := Poll(ctx, ready)
	if err != nil && p.running.Err() != nil {
		return ErrExited
	}
	return err
}

// guard runs the program in its arguments, and kills its process group when standard input
// closes: when the test ends, or when the test's process dies.
const guard = `exec 3<&0; { read -r _ <&3; kill -9 0; } & exec "$@"`

// Daemon runs a program other than ursula until the test ends, and waits until ready returns nil.
// Neither the program nor its children outlive the test's process.
func Daemon(t testing.TB, ready func(context.Context) error, command ...string) {
	t.Helper()
	cmd := exec.Command("sh", append([]string{"-c", guard, "guard"}, command...)...)
	cmd.Dir, cmd.SysProcAttr = t.TempDir(), &syscall.SysProcAttr{Setpgid: true}
	input, err := cmd.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	p, err := spawn(cmd, newOutput(t, filepath.Base(command[0])), nil)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		input.Close()
		<-p.running.Done()
	})
	if err := p.await(t.Context(), ready); err != nil {
		t.Fatalf("%v: %v", command, err)
	}
}

// newOutput creates a file for a program's output, and prints its end if the test fails. A report
// of the race detector fails the test, because a killed process has no exit code to tell of one.
func newOutput(t testing.TB, program string) *os.File {
	t.Helper()
	file, err := os.OpenFile(filepath.Join(t.TempDir(), "output.log"), os.O_CREATE|os.O_RDWR|os.O_APPEND, 0o600)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		defer file.Close()
		data, err := os.ReadFile(file.Name())
		if err != nil {
			t.Logf("output of %s: %v", program, err)
		}
		if at := bytes.Index(data, []byte("WARNING: DATA RACE")); at >= 0 {
			t.Errorf("%s races:\n%s", program, data[at:min(len(data), at+outputShown)])
		}
		if t.Failed() {
			t.Logf("end of the output of %s:\n%s", program, data[max(0, len(data)-outputShown):])
		}
	})
	return file
}

// WriteProgram creates an executable file and returns its path. No process starts meanwhile: it
// would inherit the open file, and running the program would fail with "text file busy".
func WriteProgram(t testing.TB, name string, content []byte) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), name)
	syscall.ForkLock.RLock()
	defer syscall.ForkLock.RUnlock()
	if err := os.WriteFile(path, content, 0o700); err != nil {
		t.Fatal(err)
	}
	return path
}
