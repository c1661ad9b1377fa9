package manual

import (
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"ursula/integration/lib/harness"
)

const root = "../.."

// files returns the source files with the given extensions, relative to the repository root.
func files(t *testing.T, extensions ...string) (paths []string) {
	t.Helper()
	err := fs.WalkDir(os.DirFS(root), ".", func(name string, entry fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		generated := strings.HasSuffix(name, "_modules") || slices.Contains([]string{"bin", "data", "dist"}, name)
		if entry.IsDir() && (generated || name != "." && entry.Name()[0] == '.') {
			return fs.SkipDir
		}
		if slices.Contains(extensions, path.Ext(name)) {
			paths = append(paths, name)
		}
		return nil
	})
	if err != nil || len(paths) == 0 {
		t.Fatalf("found %d files: %v", len(paths), err)
	}
	return paths
}

// TestLinks checks relative links in Markdown, and the pages that code and alert rules name, also
// those of the last release.
func TestLinks(t *testing.T) {
	harness.Parallel(t)
	pages := map[string]Page{}
	for _, name := range files(t, ".md") {
		pages[name] = Read(t, name)
	}
	check := func(from, file, fragment string) {
		if _, err := os.Stat(filepath.Join(root, file)); err != nil {
			t.Errorf("%s refers to %s, which does not exist", from, file)
		} else if page, ok := pages[file]; ok && fragment != "" && !slices.Contains(page.Anchors, fragment) {
			t.Errorf("%s refers to %s#%s, which does not exist", from, file, fragment)
		}
	}

	code, link := regexp.MustCompile("`[^`\n]*`"), regexp.MustCompile(`\]\(([^)#:\s]*)(?:#([^)\s]*))?\)`)
	for name, page := range pages {
		for _, m := range link.FindAllStringSubmatch(code.ReplaceAllString(page.Prose, ""), -1) {
			if m[1] == "" {
				check(name, name, m[2])
			} else {
				check(name, path.Join(path.Dir(name), m[1]), m[2])
			}
		}
	}

	mention := regexp.MustCompile(`(docs/[\w/-]+\.md)(?:#([\w-]+))?`)
	for _, name := range append(files(t, ".go", ".yaml", ".tf", ".sh", ".service"), "integration/manual/testdata/released-links.txt") {
		text, err := os.ReadFile(filepath.Join(root, name))
		if err != nil {
			t.Fatal(err)
		}
		for _, m := range mention.FindAllStringSubmatch(string(text), -1) {
			check(name, m[1], m[2])
		}
	}
}

// TestCommandsAndFlagsExist checks the ursula commands in all code blocks and code spans of the
// manual against the program's help. This covers the examples that no scenario can run.
func TestCommandsAndFlagsExist(t *testing.T) {
	harness.Parallel(t)
	helps := map[string]string{}
	help := func(command []string) string {
		key := strings.Join(command, " ")
		if helps[key] == "" {
			helps[key] = harness.Command(t, nil, append(slices.Clone(command), "--help")...)
		}
		return helps[key]
	}
	span := regexp.MustCompile("`([^`]+)`")
	invocation := regexp.MustCompile(`(?m)(?:^|[$|(] ?|sudo )ursula ([a-z][^|;&#)\n]*)`)
	for _, name := range files(t, ".md") {
		if name == "CHANGELOG.md" {
			continue // its upgrade steps name removed flags
		}
		page, code := Read(t, name), ""
		for _, m := range span.FindAllStringSubmatch(page.Prose, -1) {
			code += strings.ReplaceAll(m[1], "\n", " ") + "\n"
		}
		for _, block := range page.Blocks {
			if block.Shell() {
				code += strings.ReplaceAll(block.Text, "\\\n", " ")
			}
		}
		for _, m := range invocation.FindAllStringSubmatch(code, -1) {
			if word := unknownWord(strings.Fields(m[1]), help); word != "" {
				t.Errorf("%s: the program does not know %q in: ursula %s", name, word, m[1])
			}
		}
	}
}

// unknownWord returns the first subcommand or flag that the help does not list, or "".
func unknownWord(words []string, help func(command []string) string) string {
	var command []string
	for _, word := range words {
		_, subcommands, _ := strings.Cut(help(command), "Available Commands:")
		if strings.Contains(subcommands, "\n  "+word+" ") && word[0] != '-' {
			command = append(command, word)
		} else if subcommands != "" && word == words[len(command)] && 'a' <= word[0] && word[0] <= 'z' {
			return word
		}
	}
	for _, word := range words {
		flag, _, _ := strings.Cut(word, "=")
		if strings.HasPrefix(flag, "--") && !regexp.MustCompile(`(?m)^ +(-\w, )?`+regexp.QuoteMeta(flag)+`[ \[]`).MatchString(help(command)) {
			return flag
		}
	}
	return ""
}

func TestUnknownWordsAreFound(t *testing.T) {
	harness.Parallel(t)
	help := func(command []string) string {
		return harness.Command(t, nil, append(slices.Clone(command), "--help")...)
	}
	for line, want := range map[string]string{"ctl cluster status --json": "", "ctl clutser status": "clutser", "ctl cluster status --jso": "--jso"} {
		if got := unknownWord(strings.Fields(line), help); got != want {
			t.Errorf("%s: %q is unknown, want %q", line, got, want)
		}
	}
}
