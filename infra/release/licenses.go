package main

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

const licensesSuffix = ".licenses.txt"

// licenses collects the licences and notices of everything in the program, which must come with it.
func licenses(p *program) ([]byte, error) {
	modules := []string{"ursula"}
	for _, module := range p.info.Deps {
		modules = append(modules, module.Path)
	}
	dirs, err := askGo(append([]string{"list", "-m", "-f", "{{.Dir}}"}, modules...)...)
	if err != nil {
		return nil, err
	}
	goRoot, err := askGo("env", "GOROOT")
	if err != nil {
		return nil, err
	}
	var out bytes.Buffer
	for i, dir := range append(dirs, goRoot...) {
		if err := appendLicenses(&out, append(modules, "Go")[i], dir); err != nil {
			return nil, err
		}
	}
	return out.Bytes(), nil
}

// askGo runs a go command in Ursula's module, and returns the lines that it prints.
func askGo(args ...string) ([]string, error) {
	out, err := exec.Command("go", append([]string{"-C", "../.."}, args...)...).Output()
	if err != nil {
		return nil, fmt.Errorf("go %s: %w", args[0], err)
	}
	return strings.Split(strings.TrimSpace(string(out)), "\n"), nil
}

// appendLicenses appends what a module's folder has. A module without a licence must not be shipped.
func appendLicenses(out *bytes.Buffer, module, dir string) error {
	files, err := filepath.Glob(filepath.Join(dir, "LICENSE*"))
	if err != nil || len(files) == 0 {
		return fmt.Errorf("%s has no licence in %s: %w", module, dir, os.ErrNotExist)
	}
	notices, err := filepath.Glob(filepath.Join(dir, "NOTICE*"))
	if err != nil {
		return err
	}
	for _, file := range append(files, notices...) {
		text, err := os.ReadFile(file)
		if err != nil {
			return err
		}
		fmt.Fprintf(out, "==== %s: %s\n\n%s\n\n", module, filepath.Base(file), bytes.TrimSpace(text))
	}
	return nil
}
