package main

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime/debug"
	"strings"
	"time"

	"github.com/CycloneDX/cyclonedx-go"
)

// sbom lists the modules in the program, and the Go that built it, in the CycloneDX format.
func sbom(p *program) ([]byte, error) {
	bom := cyclonedx.NewBOM()
	bom.Metadata = &cyclonedx.Metadata{
		Timestamp: p.time.UTC().Format(time.RFC3339),
		Component: &cyclonedx.Component{Type: cyclonedx.ComponentTypeApplication, Name: p.name, Version: p.version},
	}
	components := []cyclonedx.Component{component(&debug.Module{Path: "std", Version: p.info.GoVersion})}
	for _, module := range p.info.Deps {
		if module.Replace != nil {
			module = module.Replace
		}
		components = append(components, component(module))
	}
	bom.Components = &components
	var out bytes.Buffer
	err := cyclonedx.NewBOMEncoder(&out, cyclonedx.BOMFileFormatJSON).SetPretty(true).Encode(bom)
	return out.Bytes(), err
}

func component(m *debug.Module) cyclonedx.Component {
	url := "pkg:golang/" + m.Path + "@" + m.Version
	return cyclonedx.Component{
		Type: cyclonedx.ComponentTypeLibrary, BOMRef: url, Name: m.Path, Version: m.Version, PackageURL: url,
	}
}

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
	// Package managers move Go's licence out of GOROOT. The Go project's modules have the same
	// text.
	goLicense, err := askGo("list", "-m", "-f", "{{.Dir}}", "golang.org/x/sys")
	if err != nil {
		return nil, err
	}
	var out bytes.Buffer
	for i, dir := range append(dirs, goLicense...) {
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

// appendLicenses appends what a module's folder has. A module without a licence must not be
// shipped.
func appendLicenses(out *bytes.Buffer, module, dir string) error {
	files, err := filepath.Glob(filepath.Join(dir, "L[Ii][Cc][Ee][Nn][CcSs][Ee]*"))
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
