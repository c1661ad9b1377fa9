// Package harness runs real ursula processes, and the programs around them, for tests.
//
// It provides the binary under test, addresses and a data directory for each server, and prints
// a server's output when its test fails. Every process is killed when its test ends.
//
// A Server keeps its addresses and its directory across restarts, so clients can keep retrying
// the same URL. While it is down, connections to it are refused. Kill and Wait return only after
// the process has been reaped.
//
// The package imports nothing from the product. Package wire speaks the protocol.
package harness

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"ursula/integration/lib/testtier"
)

const (
	readyTimeout        = 2 * time.Minute
	readyRequestTimeout = 5 * time.Second
	// outputShown limits how much of a process's output a failed test prints.
	outputShown = 32 << 10
)

// ErrExited means that a process exited instead of becoming ready.
var ErrExited = errors.New("the server exited before it was ready")

// Config says how to start a server. The zero value is the default engine on a temporary directory.
type Config struct {
	Engine string   // raft-wal, raft-memory or memory; "" leaves the default
	Host   string   // loopback address of the public port; "" is 127.0.0.1
	Dir    string   // data directory; "" takes a temporary one
	Args   []string // further flags of "ursula serve"
	Env    []string // further environment, NAME=value
	Binary string   // program to start; "" takes the one under test
	Nodes  string   // if set, "ursula edge" is started in front of these nodes
	Output *os.File // if set, receives the server's output, and Server.Output is empty

	// OwnListeners has the server open its ports itself. Otherwise it
	// inherits them, and they accept connections from its launch to its exit.
	OwnListeners bool
}

// Server is a server across restarts. Its methods are for one goroutine, except URL, AdminURL,
// Kill, Pause and Resume.
type Server struct {
	t             testing.TB
	config        Config
	listen, admin string
	output        *os.File // output of all runs; a file, so that a kill loses nothing
	lastOutput    int64    // where the output of the latest run begins
	process       *process // process of the latest run
}

// Start launches a server and waits until it is ready.
func Start(t testing.TB, config Config) *Server {
	t.Helper()
	s := Launch(t, config)
	s.AwaitReady()
	return s
}

// Launch starts a server without waiting for it.
func Launch(t testing.TB, config Config) *Server {
	t.Helper()
	if config.Dir == "" {
		config.Dir = t.TempDir()
	}
	listen := Address(t, cmp.Or(config.Host, "127.0.0.1"))
	s := &Server{t: t, config: config, listen: listen, admin: Address(t, "127.0.0.1"), output: newOutput(t, "the server")}
	t.Cleanup(func() {
		if s.process != nil {
			s.Kill()
		}
	})
	s.Relaunch()
	return s
}

// URL is the server's public address without a path.
func (s *Server) URL() string { return "http://" + s.listen }

// AdminURL is the address of health, metrics and admin without a path.
func (s *Server) AdminURL() string { return "http://" + s.admin }

// Dir is the server's data directory.
func (s *Server) Dir() string { return s.config.Dir }

// AdminSecret names the file that lets an operator change the cluster.
func (s *Server) AdminSecret() string { return filepath.Join(s.config.Dir, "admin-secret") }

// WithArgs replaces the further flags from the next start on.
func (s *Server) WithArgs(args ...string) *Server {
	s.config.Args = args
	return s
}

// WithEnv replaces the further environment from the next start on.
func (s *Server) WithEnv(env ...string) *Server {
	s.config.Env = env
	return s
}

// WithBinary replaces the program from the next start on, as an upgrade does.
func (s *Server) WithBinary(path string) *Server {
	s.config.Binary = path
	return s
}

func (s *Server) args() []string {
	if s.config.Nodes != "" {
		return append([]string{"edge", "--listen", s.listen, "--admin-listen", s.admin, "--nodes", s.config.Nodes}, s.config.Args...)
	}
	args := []string{"serve", "--listen", s.listen, "--admin-listen", s.admin, "--data", s.config.Dir}
	if s.config.Engine != "" {
		args = append(args, "--engine", s.config.Engine)
	}
	return append(args, s.config.Args...)
}

// defaults returns settings that a test's flags and environment override. A node fills a journal
// segment with zeros at its start, which at the default size costs more than most tests.
func (s *Server) defaults() []string {
	if s.config.Nodes != "" || testtier.IsLong() {
		return nil
	}
	return []string{"URSULA_SEGMENT_BYTES=4MiB"}
}

func (s *Server) String() string { return fmt.Sprintf("ursula %v", s.args()) }

// Relaunch starts the server again without waiting for it. The previous process must have exited.
func (s *Server) Relaunch() {
	s.t.Helper()
	if err := s.relaunch(); err != nil {
		s.t.Fatalf("harness: %v", err)
	}
}

func (s *Server) relaunch() error {
	if s.process != nil && s.Alive() {
		return errors.New("relaunch of a running server")
	}
	info, err := s.output.Stat()
	if err != nil {
		return err
	}
	s.lastOutput = info.Size()
	cmd := exec.Command(cmp.Or(s.config.Binary, os.Getenv(BinaryVar)), s.args()...)
	cmd.Env = environment(append(s.defaults(), s.config.Env...))
	var sockets []*net.TCPListener
	if !s.config.OwnListeners {
		if sockets, err = activate(cmd, s.inherited()); err != nil {
			return err
		}
	}
	p, err := spawn(cmd, cmp.Or(s.config.Output, s.output), sockets)
	if err == nil {
		s.process = p
	}
	return err
}

// inherited returns the addresses that the server gets as open listeners.
func (s *Server) inherited() []string {
	addresses := []string{s.listen, s.admin}
	if i := slices.Index(s.config.Args, "--cluster-listen"); i >= 0 {
		addresses = append(addresses, s.config.Args[i+1])
	}
	return addresses
}

// Restart is Relaunch, then AwaitReady.
func (s *Server) Restart() {
	s.t.Helper()
	s.Relaunch()
	s.AwaitReady()
}

// Revive kills the server, starts it again and waits until it is ready. It may be called from
// any goroutine, as long as no other method is called meanwhile.
func (s *Server) Revive(ctx context.Context) error {
	s.Kill()
	if err := s.relaunch(); err != nil {
		return err
	}
	return s.UntilReady(ctx)
}

// AwaitReady waits until /readyz answers 200. It fails the test if the server exits instead.
func (s *Server) AwaitReady() {
	s.t.Helper()
	if err := s.UntilReady(s.t.Context()); err != nil {
		s.t.Fatalf("%v: %v", s, err)
	}
}

// UntilReady is AwaitReady with an error, which is ErrExited if the server exits.
func (s *Server) UntilReady(ctx context.Context) error { return s.process.await(ctx, s.ready) }

// Ready asks once whether the server is ready.
func (s *Server) Ready(ctx context.Context) bool { return s.ready(ctx) == nil }

func (s *Server) ready(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, readyRequestTimeout)
	defer cancel()
	_, err := Get(ctx, nil, s.AdminURL()+"/readyz")
	return err
}

// Alive reports whether the process has not exited.
func (s *Server) Alive() bool { return s.process.running.Err() == nil }

// Exited is closed when the current process has exited.
func (s *Server) Exited() <-chan struct{} { return s.process.running.Done() }

// Pid is the id of the current process.
func (s *Server) Pid() int { return s.process.cmd.Process.Pid }

// Kill sends SIGKILL and waits until the process is gone. It may have exited already.
func (s *Server) Kill() {
	p := s.process
	_ = p.cmd.Process.Kill()
	<-p.running.Done()
}

// Terminate sends SIGTERM and returns at once; see Wait.
func (s *Server) Terminate() { s.send(syscall.SIGTERM) }

// Pause stops the process (SIGSTOP): its sockets stay open and silent.
func (s *Server) Pause() { s.send(syscall.SIGSTOP) }

// Resume continues a paused process.
func (s *Server) Resume() { s.send(syscall.SIGCONT) }

// send is safe against a recycled process id: os.Process does not signal a reaped process.
func (s *Server) send(sig syscall.Signal) {
	if err := s.process.cmd.Process.Signal(sig); err != nil && !errors.Is(err, os.ErrProcessDone) {
		s.t.Errorf("harness: %v: %v", sig, err)
	}
}

// Wait returns the exit code of the current process, or -1 if a signal killed it. It fails the
// test if ctx is done first.
func (s *Server) Wait(ctx context.Context) int {
	s.t.Helper()
	select {
	case <-s.Exited():
	case <-ctx.Done():
		s.t.Fatalf("%v still runs: %v", s, context.Cause(ctx))
	}
	return s.process.cmd.ProcessState.ExitCode()
}

// Output is everything that the server has printed, across restarts.
func (s *Server) Output() string {
	s.t.Helper()
	data, err := os.ReadFile(s.output.Name())
	if err != nil {
		s.t.Fatalf("server output: %v", err)
	}
	return string(data)
}

// LastOutput is what the server has printed since its latest start.
func (s *Server) LastOutput() string { return s.Output()[s.lastOutput:] }

// Metric returns the value of a metric without labels. It fails the test if there is none.
func (s *Server) Metric(name string) (value float64) {
	s.t.Helper()
	text, err := Get(context.Background(), nil, s.AdminURL()+"/metrics")
	if err == nil {
		_, after, _ := strings.Cut(string(text), "\n"+name+" ")
		_, err = fmt.Sscan(after, &value)
	}
	if err != nil {
		s.t.Fatalf("%s: %v in\n%.1000s", name, err, text)
	}
	return value
}

// PurgeFormerStores deletes the data in every object store that the server has left. It fails
// while one of them is still needed.
func (s *Server) PurgeFormerStores(ctx context.Context) error {
	ctl := func(args ...string) (string, error) {
		return TryCommand(ctx, nil, append([]string{"ctl", "cold", "--admin", s.AdminURL(), "--secret-file", s.AdminSecret()}, args...)...)
	}
	table, err := ctl("former")
	if err != nil {
		return err
	}
	for _, row := range strings.Split(strings.TrimSpace(table), "\n")[1:] {
		if _, err := ctl("purge", strings.Fields(row)[1]); err != nil {
			return err
		}
	}
	return nil
}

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
		_ = cmd.Wait() // the test checks the status in cmd.ProcessState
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

// Guarded returns a command that is killed with its children when input is closed or this process
// exits.
func Guarded(command ...string) (cmd *exec.Cmd, input io.Closer, err error) {
	cmd = exec.Command("sh", append([]string{"-c", guard, "guard"}, command...)...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	input, err = cmd.StdinPipe()
	return cmd, input, err
}

// Daemon runs a program other than ursula until the test ends, and waits until ready returns nil.
// Neither the program nor its children outlive the test's process.
func Daemon(t testing.TB, ready func(context.Context) error, command ...string) {
	t.Helper()
	cmd, input, err := Guarded(command...)
	if err != nil {
		t.Fatal(err)
	}
	cmd.Dir = t.TempDir()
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
