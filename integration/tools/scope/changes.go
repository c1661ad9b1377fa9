package main

import (
	"bytes"
	"fmt"
	"os/exec"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// changes are the differences between a commit and the working tree. Paths are relative to the
// root of the checkout.
type changes struct {
	base     string
	files    []string // also deleted and untracked files, and both names of a renamed one
	packages []string // folders of the Go packages that contain the files
	// importers are the other packages in integration that import one of the packages in
	// integration, also indirectly or in a test.
	importers []string
}

var commitHash = regexp.MustCompile(`^[0-9a-f]{40}$`)

func readChanges(root, base string) (c changes, err error) {
	if !commitHash.MatchString(base) {
		return c, fmt.Errorf("%s does not have the full hash of a commit", baseFile)
	}
	if _, err := output(root, "git", "merge-base", "--is-ancestor", base, "HEAD"); err != nil {
		return c, fmt.Errorf("the base %.8s is not in the history of HEAD", base)
	}
	c.base = base
	if c.files, err = changedFiles(root, base); err != nil {
		return c, err
	}
	for _, file := range c.files {
		if dir := packageOf(root, file); dir != "" && !slices.Contains(c.packages, dir) {
			c.packages = append(c.packages, dir)
		}
	}
	c.importers, err = importersOf(root, c.packages)
	return c, err
}

func changedFiles(root, base string) ([]string, error) {
	tracked, err := output(root, "git", "diff", "--name-only", "--no-renames", "-z", base, "--")
	if err != nil {
		return nil, err
	}
	untracked, err := output(root, "git", "ls-files", "--others", "--exclude-standard", "-z")
	if err != nil {
		return nil, err
	}
	return strings.FieldsFunc(tracked+untracked, func(c rune) bool { return c == 0 }), nil
}

// packageOf returns the nearest folder above a file that has Go files, or "" if there is none.
// Markdown files belong to no package.
func packageOf(root, file string) string {
	if path.Ext(file) == ".md" {
		return ""
	}
	outsideTestdata, _, _ := strings.Cut(file, "/testdata/")
	if outsideTestdata != file {
		file = outsideTestdata + "/testdata"
	}
	for dir := path.Dir(file); dir != "."; dir = path.Dir(dir) {
		if sources, _ := filepath.Glob(filepath.Join(root, dir, "*.go")); len(sources) > 0 {
			return dir
		}
	}
	return ""
}

// importersOf returns changes.importers, given changes.packages.
func importersOf(root string, packages []string) (importers []string, err error) {
	// With -test, each package with tests has a program NAME.test, which depends on all they
	// import.
	const format = `{{.ImportPath}}{{range .Deps}}|{{.}}{{end}}`
	list, err := output(root, "go", "list", "-test", "-tags", "invariants", "-f", format, "./integration/...")
	if err != nil {
		return nil, err
	}
	isChangedHelper := func(importPath string) bool {
		name, _, _ := strings.Cut(importPath, " ") // a variant for a test is "NAME [OTHER.test]"
		dir := strings.TrimPrefix(name, "ursula/")
		return strings.HasPrefix(dir, "integration/") && slices.Contains(packages, dir)
	}
	for line := range strings.Lines(list) {
		paths := strings.Split(strings.TrimSpace(line), "|")
		dir, isTest := strings.CutSuffix(strings.TrimPrefix(paths[0], "ursula/"), ".test")
		if isTest && !slices.Contains(packages, dir) && slices.ContainsFunc(paths[1:], isChangedHelper) {
			importers = append(importers, dir)
		}
	}
	return importers, nil
}

func output(dir, program string, args ...string) (string, error) {
	var messages bytes.Buffer
	cmd := exec.Command(program, args...)
	cmd.Dir, cmd.Stderr = dir, &messages
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("%s %s: %w: %s", program, args[0], err, bytes.TrimSpace(messages.Bytes()))
	}
	return string(out), nil
}
