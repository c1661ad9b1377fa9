package host

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"

	"ursula/control/agent"
	"ursula/core/base/textfile"
	"ursula/core/objstore"
	"ursula/core/storage/vfs"
)

// Files are the binary and the environment file of the service.
type Files struct {
	S3       objstore.S3 // how to reach S3
	Program  string
	Settings string
	Fetched  string // the program that is installed next
}

var _ agent.Files = (*Files)(nil)

// Fetch implements agent.Files.
func (f *Files) Fetch(ctx context.Context, p agent.Program) error {
	if p.URL == "" {
		return nil
	}
	if hasSum(f.Fetched, p.SHA256) {
		return nil
	}
	draft := f.Fetched + ".new"
	defer os.Remove(draft)
	if err := f.download(ctx, p, draft); err != nil {
		return fmt.Errorf("fetch %s: %w", p.URL, err)
	}
	if output, err := run(ctx, draft, "version"); err != nil {
		return fmt.Errorf("%s does not run on this machine: %w: %s", p.URL, err, output)
	}
	return vfs.Publish(vfs.OS{}, draft, f.Fetched)
}

func (f *Files) download(ctx context.Context, p agent.Program, to string) error {
	file, err := os.OpenFile(to, os.O_CREATE|os.O_TRUNC|os.O_WRONLY, 0o755)
	if err != nil {
		return err
	}
	sum := sha256.New()
	err = copyURL(ctx, f.S3, p.URL, io.MultiWriter(file, sum))
	if err := errors.Join(err, file.Sync(), file.Close()); err != nil {
		return err
	}
	if got := hex.EncodeToString(sum.Sum(nil)); got != p.SHA256 {
		return fmt.Errorf("its SHA-256 is %s, and %s is wanted", got, p.SHA256)
	}
	return nil
}

func hasSum(path, want string) bool {
	sum, err := sumOf(path)
	return err == nil && sum == want
}

func sumOf(path string) (string, error) {
	file, err := os.Open(path)
	if err != nil {
		return "", err
	}
	defer file.Close()
	sum := sha256.New()
	_, err = io.Copy(sum, file)
	return hex.EncodeToString(sum.Sum(nil)), err
}

// Install implements agent.Files. Processes that are running keep the old binary.
func (f *Files) Install(sha256 string, s agent.Settings) error {
	environment, err := environment(s)
	if err != nil {
		return err
	}
	if sha256 != "" && !hasSum(f.Program, sha256) {
		if err := f.replaceProgram(); err != nil {
			return err
		}
	}
	if err := makeDir(filepath.Dir(f.Settings), 0o755); err != nil {
		return err
	}
	return vfs.ReplaceFile(vfs.OS{}, f.Settings, environment)
}

// HasTLS implements agent.Files.
func (f *Files) HasTLS() (bool, error) {
	text, err := textfile.ReadRaw(f.Settings)
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	return regexp.MustCompile(`(?m)^` + variable("cluster-cert") + `='[^']`).Match(text), err
}

// makeDir is vfs.MakeDir with a mode.
func makeDir(dir string, mode os.FileMode) error {
	if err := os.MkdirAll(dir, mode); err != nil {
		return err
	}
	return vfs.SyncParents(vfs.OS{}, dir)
}

// replaceProgram copies instead of renaming, because the fetched binary may be on another file
// system.
func (f *Files) replaceProgram() error {
	from, err := os.Open(f.Fetched)
	if err != nil {
		return err
	}
	defer from.Close()
	draft := f.Program + ".new"
	to, err := os.OpenFile(draft, os.O_CREATE|os.O_TRUNC|os.O_WRONLY, 0o755)
	if err != nil {
		return err
	}
	_, err = io.Copy(to, from)
	if err := errors.Join(err, to.Sync(), to.Close()); err != nil {
		return errors.Join(err, os.Remove(draft))
	}
	return vfs.Publish(vfs.OS{}, draft, f.Program)
}

// environment writes settings so that systemd and a shell read the same.
func environment(s agent.Settings) ([]byte, error) {
	var text strings.Builder
	text.WriteString("# written by ursula agent\n")
	for _, key := range slices.Sorted(maps.Keys(s)) {
		if strings.ContainsAny(s[key], "'\n\x00") {
			return nil, fmt.Errorf("setting %s: a quote or a new line cannot be written to an environment file", key)
		}
		fmt.Fprintf(&text, "%s='%s'\n", variable(key), s[key])
	}
	return []byte(text.String()), nil
}

const variablePrefix = "URSULA_"

// variable returns the name of a setting in the environment.
func variable(key string) string {
	return variablePrefix + strings.ToUpper(strings.ReplaceAll(key, "-", "_"))
}

// Renew implements agent.Files. The process keeps its id.
func (f *Files) Renew() error {
	mine, err := os.Stat("/proc/self/exe")
	if err != nil {
		return nil // not on Linux
	}
	installed, err := os.Stat(f.Program)
	if err != nil || os.SameFile(mine, installed) {
		return err
	}
	return syscall.Exec(f.Program, append([]string{f.Program}, os.Args[1:]...), os.Environ())
}
