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
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"ursula/integration/lib/harness"
	"ursula/integration/lib/s3server"
	"ursula/integration/lib/testtier"
)

// executed reports whether every example of a page must be run or marked as not run.
func executed(page string) bool {
	if path.Dir(page) == "docs/operate" {
		// Exclude the pages whose examples need AWS or other services, or have tests of their own.
		return !slices.Contains([]string{"aws.md", "aws-changes.md", "aws-runbooks.md", "costs.md", "deletion.md", "identity-providers.md"}, path.Base(page))
	}
	return slices.Contains([]string{"docs/use", "docs/examples"}, path.Dir(page)) ||
		slices.Contains([]string{"README.md", "docs/reference/cluster.md", "docs/reference/configuration.md", "docs/reference/limits.md"}, page)
}

func scenarios(t *testing.T) []string {
	return slices.DeleteFunc(files(t, ".scenario"), func(file string) bool { return path.Dir(file) != "integration/manual/testdata" })
}

// examples returns the commands of a page's section, or without a heading those of the whole page.
// A TOML example that starts with a comment naming a file in /etc/ursula is installed on all hosts.
// One that starts with "# policy.toml" is saved in the current directory.
func examples(t *testing.T, page, heading string) (steps []command) {
	t.Helper()
	parsed := Read(t, page)
	blocks := parsed.Blocks
	if heading != "" {
		blocks = parsed.Section(heading)
	}
	for i, block := range blocks {
		var next Block
		if i+1 < len(blocks) {
			next = blocks[i+1]
		}
		origin := fmt.Sprint(page, ":", block.Line)
		name, configuration := strings.CutPrefix(block.Text, "# /etc/ursula/")
		switch {
		case block.NotRun != "":
		case configuration && block.Language == "toml":
			script := fmt.Sprintf("install_everywhere %s <<'END'\n%sEND", strings.Fields(name)[0], block.Text)
			steps = append(steps, command{origin: origin, host: defaultHost, script: script})
		case strings.HasPrefix(block.Text, "# policy.toml\n") && block.Language == "toml":
			script := fmt.Sprintf("cat > policy.toml <<'END'\n%sEND", block.Text)
			steps = append(steps, command{origin: origin, host: defaultHost, script: script})
		case block.Language == "console":
			steps = append(steps, commands(origin, block)...)
		case block.Shell():
			steps = append(steps, commands(origin, block)[0].showing(block, next))
		default:
			steps = append(steps, program(origin, block, next)...)
		}
	}
	for i := range steps {
		steps[i].page = page
	}
	return steps
}

// scenario reads a file of testdata. Its lines are comments, commands with a prompt, and
// "run PAGE" or "run PAGE#SECTION", which stand for the examples there.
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
		found := examples(t, page, heading)
		if len(found) == 0 {
			t.Fatalf("%s:%d: %s has no examples", file, i+1, section)
		}
		steps = append(steps, found...)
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
		if !executed(page) {
			continue
		}
		for _, step := range examples(t, page, "") {
			if !run[step.origin] {
				t.Errorf("%s: no scenario runs this block; add it to one, or mark it with <!-- not run: REASON -->", step.origin)
				run[step.origin] = true // one error for each block
			}
		}
	}
}

// TestTheUsersPagesRunInReadingOrder checks that reading.scenario has all examples of the README
// and of docs/use, each page from top to bottom, and the pages in the order of the manual's index.
func TestTheUsersPagesRunInReadingOrder(t *testing.T) {
	harness.Parallel(t)
	pages := []string{"README.md"}
	for _, link := range regexp.MustCompile(`\]\((use/[\w-]+\.md)\)`).FindAllStringSubmatch(Read(t, "docs/README.md").Prose, -1) {
		if page := "docs/" + link[1]; !slices.Contains(pages, page) {
			pages = append(pages, page)
		}
	}
	for _, page := range files(t, ".md") {
		if path.Dir(page) == "docs/use" && !slices.Contains(pages, page) {
			t.Errorf("docs/README.md has no link to %s as a whole", page)
		}
	}
	var want, got []string
	for _, page := range pages {
		for _, step := range examples(t, page, "") {
			want = append(want, step.origin)
		}
	}
	for _, step := range scenario(t, "integration/manual/testdata/reading.scenario") {
		if slices.Contains(pages, step.page) {
			got = append(got, step.origin)
		}
	}
	if !slices.Equal(got, want) {
		t.Errorf("the scenario runs\n%v\nand a reader\n%v", slices.Compact(got), slices.Compact(want))
	}
}

func TestExamples(t *testing.T) {
	t.Parallel()
	gateway := s3server.Program(t)
	for _, file := range scenarios(t) {
		if strings.HasSuffix(file, ".long.scenario") && !testtier.IsLong() {
			continue
		}
		name, _, _ := strings.Cut(path.Base(file), ".")
		t.Run(name, func(t *testing.T) {
			harness.Parallel(t)
			play(t, file, "versitygw", gateway)
		})
		if testtier.IsLong() && slices.Contains([]string{"lost", "store", "versions"}, name) {
			// These are the runbooks of the object store.
			t.Run(name+"-on-minio", func(t *testing.T) {
				harness.Parallel(t)
				play(t, file, "minio", s3server.MinIO(t))
			})
		}
	}
}

// play runs a scenario with an S3 server, of which host.sh knows the kind.
func play(t *testing.T, file, kind, program string) {
	s := newSite(t, kind, program)
	for _, step := range scenario(t, file) {
		s.run(step)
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
	pages    map[string]string // by host: the page whose variables its shell has
}

func newSite(t *testing.T, s3Kind, s3Program string) *site {
	t.Helper()
	var err error
	ctx, stop := context.WithCancel(t.Context())
	s := &site{t: t, dir: t.TempDir(), stop: stop, pages: map[string]string{}}
	// All processes of the PID namespace end with site.sh, which ends when its input does.
	cmd := exec.CommandContext(ctx, "unshare", "--map-root-user", "--net", "--mount", "--pid", "--mount-proc", "--kill-child",
		"bash", "testdata/site.sh", s.dir, os.Getenv(harness.BinaryVar), s3Kind, s3Program)
	cmd.Env, cmd.Stderr = environment(t), t.Output()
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

// environment returns the variables of a site. Go programs are built there from the caches alone.
func environment(t *testing.T) []string {
	t.Helper()
	env := []string{"PATH=" + os.Getenv("PATH") + ":/usr/sbin", "CHECKOUT=" + harness.Path(t), "GOPROXY=off", "GOSUMDB=off", "GOWORK=off"}
	names := []string{"GOCACHE", "GOMODCACHE", "GOFLAGS", "GOTOOLCHAIN", "CGO_ENABLED"}
	values, err := exec.CommandContext(t.Context(), "go", append([]string{"env"}, names...)...).Output()
	if err != nil {
		t.Fatal(err)
	}
	for i, value := range strings.Split(string(values), "\n")[:len(names)] {
		env = append(env, names[i]+"="+value)
	}
	return env
}

// run executes a command, and fails the test unless it succeeds with the documented output. Each
// page starts in a new shell, and so does the command after a server, which occupies its own.
func (s *site) run(c command) {
	s.t.Helper()
	s.t.Logf("%s: %s$ %s", c.origin, c.host, c.script)
	defer time.AfterFunc(stepTimeout, s.stop).Stop()
	if c.page != "" && c.page != s.pages[c.host] {
		s.pages[c.host] = c.page
		s.shell(c.host, "another_shell")
	}
	script := c.script
	switch {
	case c.server():
		script = "start_server " + quote(script)
		defer s.shell(c.host, "another_shell")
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
		if status == c.exitStatus() && c.matches(output) {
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
