// Package archive keeps directories as small files, such as what an earlier build has left.
//
// It knows regular files and directories, and no modes or times.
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

// Unpack writes what the file at path has into a directory.
func Unpack(path, dir string) error {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	if output, err := exec.Command("tar", "-xzf", path, "--no-same-owner", "-C", dir).CombinedOutput(); err != nil {
		return fmt.Errorf("unpack %s: %w\n%s", path, err, output)
	}
	return nil
}
