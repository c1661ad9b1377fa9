package main

import (
	"bytes"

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
