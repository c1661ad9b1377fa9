// Package contexts saves the addresses and the token of a deployment under a name, and makes them
// the defaults of `ursula stream` and `ursula ctl`. A saved token or admin secret is sent only to
// the addresses that were saved with it.
package contexts

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"ursula/cmd/ursula/usage"
	"ursula/core/base/redirect"
	"ursula/core/base/textfile"
	"ursula/core/storage/vfs"
	"ursula/infra/userfile"
)

// Context is a saved deployment. The zero value is none.
type Context struct {
	Name       string   `json:"-"`
	Server     string   `json:"server,omitempty"`
	Bucket     string   `json:"bucket,omitempty"`
	Token      string   `json:"token,omitempty"`
	Admin      []string `json:"admin,omitempty"`
	SecretFile string   `json:"secret_file,omitempty"`
}

// file is the content of contexts.json.
type file struct {
	Current  string             `json:"current,omitempty"`
	Contexts map[string]Context `json:"contexts"`
}

func path() (string, error) {
	dir, err := os.UserConfigDir()
	return filepath.Join(dir, "ursula", "contexts.json"), err
}

func load() (file, error) {
	name, err := path()
	if err != nil { // a user without a home directory has no contexts
		return file{}, nil
	}
	text, err := textfile.Read(name)
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, fs.ErrPermission) && !readable(filepath.Dir(name)) {
		return file{}, nil
	}
	if err != nil {
		return file{}, err
	}
	return parse(name, text)
}

// parse reads the content of the named file. An empty file has no contexts.
func parse(name string, raw []byte) (f file, err error) {
	text, err := textfile.Decode(raw)
	if err == nil && len(bytes.TrimSpace(text)) > 0 {
		decoder := json.NewDecoder(bytes.NewReader(text))
		decoder.DisallowUnknownFields()
		err = decoder.Decode(&f)
	}
	if err != nil {
		return f, fmt.Errorf("read %s: %w", name, textfile.AbbreviateError(err))
	}
	return f, nil
}

// readable is false for the directory of another user, whose HOME sudo may have kept.
func readable(dir string) bool {
	_, err := os.ReadDir(dir)
	return err == nil
}

// change saves the file after edit has succeeded, which may be called twice.
func change(ctx context.Context, edit func(*file) error) error {
	name, err := path()
	if err == nil {
		err = vfs.MkdirAll(filepath.Dir(name), 0o700)
	}
	if err == nil {
		err = vfs.SyncParents(vfs.OS{}, filepath.Dir(name))
	}
	if err != nil {
		return err
	}
	return userfile.File{Path: name, Perm: 0o600, Secret: true}.Update(ctx, func(old []byte) ([]byte, error) {
		f, err := parse(name, old)
		if err == nil {
			err = edit(&f)
		}
		if err != nil {
			return nil, err
		}
		text, err := json.MarshalIndent(f, "", "  ")
		return append(text, '\n'), err
	})
}

func (f *file) get(name string) (Context, error) {
	c, found := f.Contexts[name]
	if !found {
		return c, usage.Errorf("there is no context %q: 'ursula context ls' lists them", name)
	}
	c.Name = name
	return c, nil
}

// AddFlag adds --context to a group of commands.
func AddFlag(group *cobra.Command) {
	group.PersistentFlags().String("context", "", "`name` of a saved context; empty: URSULA_CONTEXT, or the one chosen with 'ursula context use'")
}

// Apply returns the selected context, and gives its values to each of the flags --server, --bucket
// and --admin that the command has and the command line lacks. The flags do not count as changed.
// For credentials, see TokenFor and HasAdmin.
func Apply(cmd *cobra.Command) (Context, error) {
	f, err := load()
	if err != nil {
		return Context{}, err
	}
	flags := cmd.Flags()
	usage.WarnEmpty(cmd, "context")
	chosen, _ := flags.GetString("context")
	name := cmp.Or(chosen, os.Getenv("URSULA_CONTEXT"), f.Current)
	if name == "" {
		return Context{}, nil
	}
	c, err := f.get(name)
	set := func(name, value string) {
		if flag := flags.Lookup(name); flag != nil && !flag.Changed && value != "" && err == nil {
			err = flag.Value.Set(value)
		}
	}
	set("server", c.Server)
	set("bucket", c.Bucket)
	set("admin", strings.Join(c.Admin, ","))
	return c, err
}

// TokenFor returns the token for a URL: URSULA_TOKEN, or else the context's if the URL is on its
// server.
func (c Context) TokenFor(rawURL string) string {
	if token := os.Getenv("URSULA_TOKEN"); token != "" || !SameOrigin(c.Server, rawURL) {
		return token
	}
	return c.Token
}

// HasAdmin reports whether a URL is on one of the context's admin addresses, and so may get its
// admin secret.
func (c Context) HasAdmin(rawURL string) bool {
	return slices.ContainsFunc(c.Admin, func(saved string) bool { return SameOrigin(saved, strings.TrimSpace(rawURL)) })
}

// SameOrigin reports whether two URLs have the same scheme, host and port.
func SameOrigin(a, b string) bool {
	first, err := url.Parse(a)
	second, err2 := url.Parse(b)
	return err == nil && err2 == nil && redirect.SameOrigin(first, second)
}
