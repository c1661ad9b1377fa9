package main

import (
	"archive/zip"
	"bytes"
	"os"

	"github.com/goreleaser/nfpm/v2"
	"github.com/goreleaser/nfpm/v2/deb"
)

// debianPackage packs the program as nfpm.yaml says.
func debianPackage(p *program) ([]byte, error) {
	values := map[string]string{"ARCH": p.arch, "VERSION": p.version, "PROGRAM": p.path, "LICENSES": p.file(licensesSuffix)}
	config, err := nfpm.ParseFileWithEnvMapping("nfpm.yaml", func(key string) string { return values[key] })
	if err != nil {
		return nil, err
	}
	info := config.Info
	info.MTime = p.time
	var out bytes.Buffer
	err = deb.Default.Package(nfpm.WithDefaults(&info), &out)
	return out.Bytes(), err
}

// function packs the program as AWS Lambda takes it for the runtime provided.al2023, which starts
// the file bootstrap.
func function(p *program) ([]byte, error) {
	terms, err := os.ReadFile(p.file(licensesSuffix))
	if err != nil {
		return nil, err
	}
	var out bytes.Buffer
	w := zip.NewWriter(&out)
	for _, e := range []entry{{name: "bootstrap", mode: 0o755, content: p.content}, {name: "LICENSES.txt", mode: 0o644, content: terms}} {
		header := &zip.FileHeader{Name: e.name, Method: zip.Deflate, Modified: p.time}
		header.SetMode(os.FileMode(e.mode))
		file, err := w.CreateHeader(header)
		if err != nil {
			return nil, err
		}
		if _, err := file.Write(e.content); err != nil {
			return nil, err
		}
	}
	err = w.Close()
	return out.Bytes(), err
}
