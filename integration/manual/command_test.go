package manual

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// command is one command of an example.
type command struct {
	origin  string // file and line, for failures
	page    string // empty for a scenario's own commands
	host    string
	script  string
	output  string // output as the page shows it
	checked bool   // the page shows the output; "sh" blocks and scenario steps do not
}

const (
	defaultHost   = "node1"
	readersServer = "http://127.0.0.1:4437"
)

// commands splits a block. An "sh" block is one script, and a "console" block has a prompt
// before each command: "$ ", or "node2$ " for another host.
func commands(origin string, block Block) (list []command) {
	if block.Language != "console" {
		return []command{{origin: origin, host: defaultHost, script: strings.TrimSpace(block.Text)}}
	}
	prompt := regexp.MustCompile(`^(\w*)\$ (.*)`)
	for line := range strings.Lines(block.Text) {
		line = strings.TrimSuffix(line, "\n")
		if m := prompt.FindStringSubmatch(line); m != nil {
			if m[1] == "" {
				m[1] = defaultHost
			}
			list = append(list, command{origin: origin, host: m[1], script: m[2], checked: true})
		} else if last := &list[len(list)-1]; strings.HasSuffix(last.script, `\`) {
			last.script += "\n" + line
		} else if !strings.HasPrefix(line, "Continue? [y/N]") { // asked only on a terminal
			last.output += line + "\n"
		}
	}
	return list
}

// program returns the commands that save a page's program as main.EXTENSION and, if it names the
// reader's server, run it. A "text" block directly after it is its output.
func program(origin string, block, next Block) []command {
	file, run := "", ""
	switch block.Language {
	case "js", "ts": // the latter without types
		file, run = "main.mjs", "node main.mjs"
	case "python":
		file, run = "main.py", "python3 -u main.py"
	case "go":
		file, run = "main.go", "go run main.go"
	default:
		return nil
	}
	save := command{origin: origin, host: defaultHost, script: fmt.Sprintf("cat >%s <<'END'\n%sEND", file, block.Text)}
	switch {
	case strings.Contains(block.Text, readersServer):
		return []command{save, command{origin: origin, host: defaultHost, script: run}.showing(block, next)}
	case block.Language == "go":
		return []command{save} // the page has the command that runs it
	}
	return nil // a fragment
}

// showing returns the command of a block with the output in the next block, if that is text in the
// same section.
func (c command) showing(block, next Block) command {
	if next.Language == "text" && next.Section == block.Section {
		c.output, c.checked = next.Text, true
	}
	return c
}

// server reports whether the command stays in the foreground until its service is stopped.
func (c command) server() bool {
	return regexp.MustCompile(`(?s)^ursula (serve|edge)\b(.*[^&])?$`).MatchString(c.script)
}

// interrupted reports whether the reader ends the command with Ctrl-C.
func (c command) interrupted() bool { return strings.HasSuffix(strings.TrimSpace(c.output), "^C") }

// polls reports whether the command observes a state that settles by itself, so that a reader
// would repeat it until it shows the documented result.
func (c command) polls() bool {
	return regexp.MustCompile(`cluster status|/readyz|# after `).MatchString(c.script)
}

// exitStatus returns the exit status that the page implies.
func (c command) exitStatus() string {
	if strings.Contains(c.output, "not healthy") {
		return "1"
	}
	return "0"
}

// matches compares actual output with the page. "..." matches any text, white space may differ,
// and so may the values that change from run to run. A page may omit and reorder HTTP headers.
// curl succeeds whatever the status is, so where a page shows no output, the refusals in it must be
// those that the script announces with comments such as "# 409".
func (c command) matches(actual string) bool {
	if !c.checked {
		return c.page == "" || slices.Equal(statuses(`"status":([45]\d\d)`, actual), statuses(`# ([45]\d\d)\b`, c.script))
	}
	want := normalize(strings.TrimSuffix(strings.TrimSpace(c.output), "^C"))
	actual = regexp.MustCompile(`(?m)^[\w-]+: .*\r\n`).ReplaceAllStringFunc(actual, func(header string) string {
		want = strings.Replace(want, " "+normalize(header), "", 1)
		return ""
	})
	pattern := regexp.MustCompile(` ?\\\.\\\.\\\. ?`).ReplaceAllString(regexp.QuoteMeta(want), ".*")
	return regexp.MustCompile("^" + pattern + "$").MatchString(normalize(actual))
}

// statuses returns the first group of each match.
func statuses(pattern, text string) (list []string) {
	for _, m := range regexp.MustCompile(pattern).FindAllStringSubmatch(text, -1) {
		list = append(list, m[1])
	}
	return list
}

func normalize(text string) string {
	for _, varying := range [][2]string{
		{`(\d{16})_\d{16}`, "${1}_INCARNATION"},
		// Replace this phrase, so that "... healthy" does not match it.
		{"not healthy", "UNHEALTHY"},
		// The shell reports a background job.
		{`(?m)^.*: line \d+: +\d+ (Killed|Terminated) .*$`, ""},
		{`"streamCursor":"\d+"`, "CURSOR"},
		{`\d{4}-?\d\d-?\d\d[ T]\d\d:?\d\d:?\d\dZ?`, "TIME"},
		{`\b([0-9a-f]{16}|[0-9a-f]{32})\b`, "HASH"},
		{`(?m)  \d+( |$)`, " COUNT "}, // in tables
		{`\s+`, " "},
	} {
		text = regexp.MustCompile(varying[0]).ReplaceAllString(text, varying[1])
	}
	return strings.TrimSpace(text)
}

func TestOutputIsCompared(t *testing.T) {
	for _, c := range []struct {
		page, actual string
		want         bool
	}{
		{"", "", true},
		{"", `{"code":"stream-not-found"}`, false},
		{"a\n...\nc", "a\nb\nc\n", true},
		{"a\n...\nc", "a\nc\n", true},
		{"...\nhealthy\n...", "not healthy: node 1", false},
		{"a\nc", "a\nb\nc\n", false},
		{"HTTP/1.1 200 OK\nB: 2\nA: 1", "HTTP/1.1 200 OK\r\nA: 1\r\nB: 2\r\n\r\n", true},
		{"0000000000000014_0000000000081940", "0000000000000014_0000000000040970", true},
		{"0000000000000014_0000000000081940", "0000000000000015_0000000000081940", false},
		{"HTTP/1.1 200 OK\nA: 1\n\nbody", "HTTP/1.1 200 OK\r\nA: 1\r\nB: 2\r\n\r\nbody", true},
		{"HTTP/1.1 200 OK\nA: 1", "HTTP/1.1 200 OK\r\nA: 2\r\n\r\n", false},
		{"HTTP/1.1 200 OK", "HTTP/1.1 410 Gone\r\n\r\n", false},
	} {
		if got := (command{output: c.page, checked: true}).matches(c.actual); got != c.want {
			t.Errorf("page %q, actual %q: match is %v", c.page, c.actual, got)
		}
	}
}

func TestRefusalsMustBeAnnounced(t *testing.T) {
	const refusal = `{"code":"stream-exists","status":409}`
	for _, c := range []struct {
		script, actual string
		want           bool
	}{
		{"curl # 201, or 409 if it exists", "", true},
		{"curl # 201, or 409 if it exists", refusal, false},
		{"curl # 409 while it has streams", refusal, true},
		{"curl # 409 while it has streams", "", false},
		{"curl # 412", refusal, false},
	} {
		if got := (command{page: "page.md", script: c.script}).matches(c.actual); got != c.want {
			t.Errorf("script %q, actual %q: match is %v", c.script, c.actual, got)
		}
	}
}
