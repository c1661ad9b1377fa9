package agent

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"ursula/integration/lib/harness"
)

// address is where a node is, whichever machine it runs on.
type address struct{ clients, admin, health, nodes, metrics string }

// machine runs a service and the agent beside it. Its disk goes with it.
type machine struct {
	t    *testing.T
	name string
	address
	dir     string
	service *service
	flags   []string
	log     *os.File
	agent   *exec.Cmd
}

// boot starts a machine with an empty disk.
func (s *site) boot(name string, at address) *machine { return s.bootWith(name, at, "") }

// bootWith starts a machine with a data directory, "" for none.
func (s *site) bootWith(name string, at address, data string) *machine {
	s.t.Helper()
	dir, err := os.MkdirTemp("", "agent-") // its name is short enough for a socket
	if err != nil {
		s.t.Fatal(err)
	}
	s.t.Cleanup(func() { os.RemoveAll(dir) })
	if err := os.Symlink(os.Getenv(harness.BinaryVar), filepath.Join(dir, "ursula")); err != nil {
		s.t.Fatal(err)
	}
	if data != "" {
		if err := os.CopyFS(filepath.Join(dir, "disk"), os.DirFS(data)); err != nil {
			s.t.Fatal(err)
		}
	}
	m := &machine{t: s.t, name: name, address: at, dir: dir, service: newService(s.t, dir)}
	if m.log, err = os.Create(filepath.Join(dir, "agent.log")); err != nil {
		s.t.Fatal(err)
	}
	m.flags = []string{
		"agent", "--cluster", s.place(), "--node", name, "--data", filepath.Join(dir, "disk"), "--state", filepath.Join(dir, "state"),
		"--program", m.service.program, "--settings", m.service.settings, "--service", m.service.command(),
		"--listen", at.metrics, "--set", "listen=" + at.clients, "--set", "admin-listen=" + at.admin, "--set", "health-listen=" + at.health,
		"--interval", "500ms", "--busy-interval", "200ms", "--alarm-after", "3s",
	}
	s.t.Cleanup(m.end)
	m.startAgent()
	return m
}

func (m *machine) startAgent() {
	m.t.Helper()
	m.agent = exec.Command(os.Getenv(harness.BinaryVar), m.flags...)
	m.agent.Stdout, m.agent.Stderr = m.log, m.log
	if err := m.agent.Start(); err != nil {
		m.t.Fatal(err)
	}
}

// killAgent ends the agent in the middle of whatever it does.
func (m *machine) killAgent() {
	_ = m.agent.Process.Kill()
	_ = m.agent.Wait()
}

// lose takes the machine away with its disk.
func (m *machine) lose() {
	m.killAgent()
	m.service.kill()
}

func (m *machine) end() {
	m.lose()
	m.service.listener.Close()
	if m.t.Failed() {
		m.t.Logf("agent of %s (%s):\n%s", m.name, m.clients, tail(m.log.Name()))
		m.t.Logf("server of %s:\n%s", m.name, tail(m.service.output.Name()))
	}
	m.log.Close()
	m.service.output.Close()
}

func tail(path string) string {
	text, _ := os.ReadFile(path)
	lines := strings.SplitAfter(string(text), "\n")
	return strings.Join(lines[max(0, len(lines)-60):], "")
}

// said reports whether the agent has logged a line with all the words.
func (m *machine) said(words ...string) error {
	text, err := os.ReadFile(m.log.Name())
	if err != nil {
		return err
	}
	for line := range strings.Lines(string(text)) {
		if !slices.ContainsFunc(words, func(word string) bool { return !strings.Contains(line, word) }) {
			return nil
		}
	}
	return fmt.Errorf("the agent of %s has not said %q", m.name, words)
}
