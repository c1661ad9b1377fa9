package manual

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"ursula/integration/harness"
	"ursula/integration/s3server"
)

// executed reports whether every shell block of a page must be run or marked as not run.
func executed(page string) bool {
	if path.Dir(page) == "docs/operate" { // but for the pages whose examples need AWS or other services, or have tests of their own
		return !slices.Contains([]string{"access.md", "aws.md", "aws-runbooks.md", "cdn.md", "costs.md", "deletion.md", "lambda.md"}, path.Base(page))
	}
	return path.Dir(page) == "docs/examples" || slices.Contains([]string{
		"README.md", "docs/use/quickstart.md", "docs/use/command-line.md", "docs/use/following.md", "docs/reference/configuration.md",
		"docs/reference/limits.md", "docs/use/subscriptions.md",
	}, page)
}

func scenarios(t *testing.T) []string {
	return slices.DeleteFunc(files(t, ".scenario"), func(file string) bool { return path.Dir(file) != "integration/manual/testdata" })
}

// scenario reads a file of testdata. Its lines are comments, commands with a prompt, and
// "run PAGE#SECTION", which stands for the examples in that section. A TOML example that
// starts with a comment naming a file in /etc/ursula is installed on all hosts.
func scenario(t *testing.T, file string) (steps []command) {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(root, file))
	if err != nil {
		t.Fatal(err)
	}
	for i, line := range strings.Split(string(text), "\n") {
		if line == "" || line[0] == '#' {
			continue
		}
		section, ok := strings.CutPrefix(line, "run ")
		if !ok {
			step := commands(fmt.Sprint(file, ":", i+1), Block{Language: "console", Text: line})[0]
			step.checked = false
			steps = append(steps, step)
			continue
		}
		page, heading, _ := strings.Cut(section, "#")
		before := len(steps)
		for _, block := range Read(t, page).Section(heading) {
			origin := fmt.Sprint(page, ":", block.Line)
			if name, ok := strings.CutPrefix(block.Text, "# /etc/ursula/"); ok && block.Language == "toml" {
				script := fmt.Sprintf("install_everywhere %s <<'END'\n%sEND", strings.Fields(name)[0], block.Text)
				steps = append(steps, command{origin: origin, host: defaultHost, script: script})
			} else if block.Shell() && block.NotRun == "" {
				steps = append(steps, commands(origin, block)...)
			}
		}
		if len(steps) == before {
			t.Fatalf("%s:%d: %s has no examples", file, i+1, section)
		}
	}
	return steps
}

func TestEveryExampleIsRunOrMarked(t *testing.T) {
	harness.Parallel(t)
	run := map[string]bool{}
	for _, file := range scenarios(t) {
		for _, step := range scenario(t, file) {
			run[step.origin] = true
		}
	}
	for _, page := range files(t, ".md") {
		for _, block := range Read(t, page).Blocks {
			if origin := fmt.Sprint(page, ":", block.Line); executed(page) && block.Shell() && block.NotRun == "" && !run[origin] {
				t.Errorf("%s: no scenario runs this block; add it to one, or mark it with <!-- not run: REASON -->", origin)
			}
		}
	}
}

func TestExamples(t *testing.T) {
	t.Parallel()
	gateway := s3server.Program(t)
	for _, file := range scenarios(t) {
		t.Run(strings.TrimSuffix(path.Base(file), ".scenario"), func(t *testing.T) {
			harness.Parallel(t)
			s := newSite(t, gateway)
			for _, step := range scenario(t, file) {
				s.run(step)
			}
		})
	}
}

const (
	stepTimeout  = 2 * time.Minute
	pollInterval = 100 * time.Millisecond
)

// site is a private network of hosts, which testdata/site.sh builds from Linux namespaces. The
// examples run there unchanged, with their own addresses and paths, and can reach nothing else.
type site struct {
	t        *testing.T
	dir      string
	requests io.Writer
	statuses *bufio.Scanner
	stop     context.CancelFunc
}

func newSite(t *testing.T, gateway string) *site {
	t.Helper()
	var err error
	ctx, stop := context.WithCancel(t.Context())
	s := &site{t: t, dir: t.TempDir(), stop: stop}
	// All processes of the PID namespace end with site.sh, which ends when its input does.
	cmd := exec.CommandContext(ctx, "unshare", "--map-root-user", "--net", "--mount", "--pid", "--mount-proc", "--kill-child",
		"bash", "testdata/site.sh", s.dir, os.Getenv(harness.BinaryVar), gateway)
	cmd.Env, cmd.Stderr = []string{"PATH=" + os.Getenv("PATH") + ":/usr/sbin"}, t.Output()
	if s.requests, err = cmd.StdinPipe(); err != nil {
		t.Fatal(err)
	}
	statuses, err := cmd.StdoutPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	s.statuses = bufio.NewScanner(statuses)
	t.Cleanup(func() {
		_ = cmd.Wait() // reports the kill
		if !t.Failed() {
			return
		}
		logs, _ := filepath.Glob(filepath.Join(s.dir, "*.log"))
		for _, log := range logs {
			t.Logf("%s:\n%s", filepath.Base(log), s.read(filepath.Base(log)))
		}
	})
	return s
}

// run executes a command, and fails the test unless it succeeds with the documented output.
func (s *site) run(c command) {
	s.t.Helper()
	s.t.Logf("%s: %s$ %s", c.origin, c.host, c.script)
	defer time.AfterFunc(stepTimeout, s.stop).Stop()
	script := c.script
	switch {
	case c.server():
		script = "start_server " + quote(script)
	case c.interrupted():
		s.shell(c.host, "follow "+quote(script))
		defer s.shell(c.host, "interrupt")
		script = "followed"
	}
	for output := ""; ; time.Sleep(pollInterval) {
		status := s.shell(c.host, script)
		if status != "" || output == "" {
			output = s.read("output")
		}
		if status == "0" && c.matches(output) {
			return
		}
		if status == "" {
			status = "unknown: the step timed out, or the site failed"
		} else if c.polls() || c.interrupted() {
			continue
		}
		s.t.Fatalf("exit status %s, output:\n%s\nthe page shows:\n%s", status, output, c.output)
	}
}

// shell runs a script in a host's shell and returns its exit status, or "" if the site is gone.
func (s *site) shell(host, script string) string {
	if err := os.WriteFile(filepath.Join(s.dir, "script"), []byte(script+"\n"), 0o600); err != nil {
		s.t.Fatal(err)
	}
	fmt.Fprintln(s.requests, host)
	if !s.statuses.Scan() {
		return ""
	}
	return s.statuses.Text()
}

func (s *site) read(name string) string {
	text, _ := os.ReadFile(filepath.Join(s.dir, name)) // absent if the site failed to start
	return string(text)
}

func quote(text string) string { return "'" + strings.ReplaceAll(text, "'", `'\''`) + "'" }
