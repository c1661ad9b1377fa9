package lambda_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"ursula/integration/lib/s3server"
)

// published are files in a bucket.
type published struct {
	t        *testing.T
	dir      string
	settings []string // settings of a function that uses the files, as NAME=value
}

// publish copies the files that flags name into the bucket of a store.
func publish(t *testing.T, store s3server.Store, flags []string) *published {
	t.Helper()
	p := &published{t: t, dir: filepath.Join(filepath.Dir(store.Dir), "deploy")}
	if err := os.MkdirAll(p.dir, 0o700); err != nil {
		t.Fatal(err)
	}
	for i := 0; i < len(flags); i += 2 {
		value := flags[i+1]
		if text, err := os.ReadFile(value); err == nil {
			name := filepath.Base(value)
			p.replace(name, string(text))
			value = store.URL[:strings.LastIndex(store.URL, "/")] + "/deploy/" + name
		}
		key := strings.ToUpper(strings.ReplaceAll(strings.TrimPrefix(flags[i], "--"), "-", "_"))
		p.settings = append(p.settings, "URSULA_"+key+"="+value)
	}
	return p
}

// replace replaces a file, and returns what it had.
func (p *published) replace(name, text string) (old string) {
	p.t.Helper()
	path := filepath.Join(p.dir, name)
	before, _ := os.ReadFile(path) // there is none at first
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		p.t.Fatal(err)
	}
	return string(before)
}
