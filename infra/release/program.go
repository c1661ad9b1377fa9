package main

import (
	"bytes"
	"debug/buildinfo"
	"os"
	"path/filepath"
	"strings"
	"time"
)

// lambdaName is the name of the program that runs as a Lambda function.
const lambdaName = "ursula-lambda"

// program is a built ursula or ursula-lambda.
type program struct {
	path    string
	name    string
	content []byte
	info    *buildinfo.BuildInfo // what Go has recorded in it
	arch    string               // architecture as Go and Debian call it: "amd64", "arm64"
	version string
	time    time.Time // modification time of the release files
	dir     string    // output directory
}

func open(path, version, dir string, at time.Time) (*program, error) {
	content, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	info, err := buildinfo.Read(bytes.NewReader(content))
	if err != nil {
		return nil, err
	}
	p := &program{path: path, name: filepath.Base(path), content: content, info: info, version: version, time: at, dir: dir}
	for _, setting := range info.Settings {
		if setting.Key == "GOARCH" {
			p.arch = setting.Value
		}
	}
	return p, nil
}

// file is the path of a file that is made from the program.
func (p *program) file(suffix string) string {
	parts := []string{p.name, p.version, "linux", p.arch}
	separator := "-"
	if p.name == lambdaName {
		separator = "_"
	}
	return filepath.Join(p.dir, strings.Join(parts, separator)+suffix)
}
