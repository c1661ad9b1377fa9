// Package manual tests the documentation. It runs the shell examples of the manual against real
// processes, checks every documented ursula command against the program's flags, and checks
// the links in all Markdown files. Other tests use its Markdown reader to run their own pages.
//
// The scenarios in testdata decide the order in which sections run, and supply the steps that
// a page describes only in prose. reading.scenario runs the README and docs/use against one server,
// so each of those pages needs names of its own. To add an example, write it into the page and name
// its page or section in a scenario.
//
//   - Every command must succeed. Its output must match the page, in a "console" block or in a
//     "text" block after it, where "..." stands for any text. Where a page shows no output, a
//     refusal needs a comment that begins with its status.
//   - A program in JavaScript, Python or Go is run if it names http://127.0.0.1:4437.
//   - A last line "^C" marks a command that runs until it is interrupted, and a comment
//     "# after ..." one that is repeated until its output matches.
//   - Variables and functions last until the end of the page, or until the shell starts a server.
//   - A block that cannot run here needs "<!-- not run: REASON -->" on the line above it.
//
// The examples need Linux with user namespaces; unshare, nsenter, ip, curl, jq and openssl; and the
// packages of "make e2e-tools".
package manual

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"unicode"

	"ursula/integration/lib/harness"
)

// Page is a parsed Markdown file.
type Page struct {
	Path    string   // relative to the repository root
	Prose   string   // the text outside code blocks
	Anchors []string // anchors of headings, as GitHub derives them, and of <a id> elements
	Blocks  []Block
}

// Block is a fenced code block.
type Block struct {
	Line     int    // line number of the opening fence
	Section  string // anchor of the heading above it
	Language string
	Text     string
	NotRun   string // the reason in a comment "<!-- not run: REASON -->" directly above it
}

// Shell reports whether the block contains commands.
func (b Block) Shell() bool {
	return slices.Contains([]string{"sh", "bash", "shell", "console"}, b.Language)
}

// Read parses a file whose path is relative to the repository root.
func Read(t testing.TB, path string) Page {
	t.Helper()
	root, err := harness.Root()
	if err != nil {
		t.Fatal(err)
	}
	text, err := os.ReadFile(filepath.Join(root, path))
	if err != nil {
		t.Fatal(err)
	}
	return parse(path, string(text))
}

// Section returns the blocks between a heading, given by its text or anchor, and the next one.
func (p Page) Section(heading string) []Block {
	return slices.DeleteFunc(slices.Clone(p.Blocks), func(b Block) bool { return b.Section != anchor(heading) })
}

func parse(path, text string) Page {
	var (
		heading = regexp.MustCompile(`^#+ (.*)`)
		marker  = regexp.MustCompile(`^ *<!-- not run: (.+) -->$`)
		page    = Page{Path: path}
		prose   strings.Builder
		open    *Block
		indent  string // of the open block's fence, in a list item
		next    Block
		seen    = map[string]int{}
	)
	for i, line := range strings.Split(text, "\n") {
		language, fence := strings.CutPrefix(strings.TrimSpace(line), "```")
		switch {
		case fence && open == nil:
			open = &Block{Line: i + 1, Section: next.Section, Language: language, NotRun: next.NotRun}
			indent, _, _ = strings.Cut(line, "```")
			next.NotRun = ""
		case fence:
			page.Blocks, open = append(page.Blocks, *open), nil
		case open != nil:
			open.Text += strings.TrimPrefix(line, indent) + "\n"
		default:
			prose.WriteString(line + "\n")
			next.NotRun = ""
			if m := marker.FindStringSubmatch(line); m != nil {
				next.NotRun = m[1]
			} else if m := heading.FindStringSubmatch(line); m != nil {
				next.Section = anchor(m[1])
				seen[next.Section]++
				if seen[next.Section] > 1 {
					next.Section += fmt.Sprint("-", seen[next.Section]-1)
				}
				page.Anchors = append(page.Anchors, next.Section)
			}
		}
	}
	page.Prose = prose.String()
	for _, m := range regexp.MustCompile(`<a id="([^"]+)">`).FindAllStringSubmatch(page.Prose, -1) {
		page.Anchors = append(page.Anchors, m[1])
	}
	return page
}

func anchor(heading string) string {
	return strings.Map(func(r rune) rune {
		switch {
		case r == ' ':
			return '-'
		case r == '-' || r == '_' || unicode.IsLetter(r) || unicode.IsDigit(r):
			return unicode.ToLower(r)
		}
		return -1
	}, heading)
}
