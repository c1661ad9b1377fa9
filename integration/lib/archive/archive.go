// Package archive packs directories into compressed test fixtures, such as the data of an earlier
// build.
//
// It supports only regular files and directories. Callers must not rely on modes or times.
package archive

import (
	"archive/tar"
	"compress/gzip"
	"errors"
	"fmt"
	"os"
	"os/exec"
)

// Pack writes a directory into the file at path, as a compressed tar archive.
func Pack(path, dir string) error {
	file, err := os.Create(path)
	if err != nil {
		return err
	}
	compressed, _ := gzip.NewWriterLevel(file, gzip.BestCompression) // the level exists
	archive := tar.NewWriter(compressed)
	return errors.Join(archive.AddFS(os.DirFS(dir)), archive.Close(), compressed.Close(), file.Close())
}

// Unpack extracts the archive at path into dir.
func Unpack(path, dir string) error {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	if output, err := exec.Command("tar", "-xzf", path, "--no-same-owner", "-C", dir).CombinedOutput(); err != nil {
		return fmt.Errorf("unpack %s: %w\n%s", path, err, output)
	}
	return nil
}
