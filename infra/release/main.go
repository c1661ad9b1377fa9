// Command package makes the files of a release from programs that are built: for each ursula a
// Debian package and a container image, for each ursula-lambda the archive that AWS Lambda takes,
// for all of them an SBOM. It adds the Helm chart, and the checksums of all files in the directory.
//
// The same programs, version and SOURCE_DATE_EPOCH (seconds since 1970, the time of all files) give
// the same bytes, on any machine. It reaches no registry.
//
// It does not know how programs are built; `make dist` does.
package main

import (
	"fmt"
	"os"
	"strconv"
	"time"

	"golang.org/x/sync/errgroup"
)

func main() {
	if len(os.Args) < 4 {
		fmt.Fprintln(os.Stderr, "usage: package DIRECTORY VERSION PROGRAM...")
		os.Exit(2)
	}
	if err := release(os.Args[1], os.Args[2], os.Args[3:]); err != nil {
		fmt.Fprintln(os.Stderr, "package:", err)
		os.Exit(1)
	}
}

func release(dir, version string, programs []string) error {
	epoch, err := strconv.ParseInt(os.Getenv("SOURCE_DATE_EPOCH"), 10, 64)
	if err != nil {
		return fmt.Errorf("SOURCE_DATE_EPOCH: %w", err)
	}
	at := time.Unix(epoch, 0).UTC()
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	var all errgroup.Group
	all.Go(func() error { return writeChart(dir, version, at) })
	for _, path := range programs {
		all.Go(func() error {
			p, err := open(path, version, dir, at)
			if err != nil {
				return fmt.Errorf("%s: %w", path, err)
			}
			return p.writeAll()
		})
	}
	if err := all.Wait(); err != nil {
		return err
	}
	return writeSums(dir)
}

// product is a file that is made from a program.
type product struct {
	suffix string // file name suffix
	make   func(*program) ([]byte, error)
}

// products lists the files of a program in dependency order.
func (p *program) products() []product {
	// The other products contain the licences.
	always := []product{{licensesSuffix, licenses}, {".sbom.json", sbom}}
	if p.name == lambdaName {
		return append(always, product{".zip", function})
	}
	return append(always, product{"", content}, product{".deb", debianPackage}, product{".image.tar", image})
}

// writeAll writes the program and everything that comes with it or contains it.
func (p *program) writeAll() error {
	for _, f := range p.products() {
		made, err := f.make(p)
		if err != nil {
			return fmt.Errorf("%s: %w", p.file(f.suffix), err)
		}
		mode := os.FileMode(0o644)
		if f.suffix == "" {
			mode = 0o755
		}
		if err := os.WriteFile(p.file(f.suffix), made, mode); err != nil {
			return err
		}
	}
	return nil
}

func content(p *program) ([]byte, error) { return p.content, nil }
