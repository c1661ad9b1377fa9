package contexts

import (
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"sync"
	"testing"

	"ursula/integration/lib/testtier"
)

const _ = testtier.SlowPackage

// The file starts empty and readable by all, as touch leaves it.
func TestConcurrentChangesAreKeptAndPrivate(t *testing.T) {
	t.Setenv("XDG_CONFIG_HOME", t.TempDir())
	t.Setenv("HOME", t.TempDir())
	name, _ := path()
	if err := os.MkdirAll(filepath.Dir(name), 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(name, nil, 0o644); err != nil {
		t.Fatal(err)
	}
	if _, err := load(); err != nil {
		t.Fatal(err)
	}
	const count = 8
	var all sync.WaitGroup
	for i := range count {
		all.Go(func() {
			cmd := New()
			cmd.SetArgs([]string{"set", fmt.Sprint(i), "--server", "http://streams.test", "--token", "T"})
			if err := cmd.Execute(); err != nil {
				t.Error(err)
			}
		})
	}
	all.Wait()
	f, err := load()
	if info, _ := os.Stat(name); err != nil || len(f.Contexts) != count || info.Mode() != 0o600 {
		t.Errorf("%d contexts, mode %v, %v", len(f.Contexts), info.Mode(), err)
	}
}

func TestTheFileOfAnEarlierReleaseLoads(t *testing.T) {
	text, err := os.ReadFile("testdata/0.3.json")
	if err != nil {
		t.Fatal(err)
	}
	want := file{Current: "prod", Contexts: map[string]Context{
		"local": {Server: "http://127.0.0.1:4437"},
		"prod": {
			Server: "https://streams.example.com", Bucket: "docs", Token: "T",
			Admin: []string{"http://10.0.0.1:4438", "http://10.0.0.2:4438"}, SecretFile: "/etc/ursula/admin-secret",
		},
	}}
	if got, err := parse("0.3.json", text); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("%+v, %v", got, err)
	}
}

func TestAnErrorAbbreviatesALongKey(t *testing.T) {
	_, err := parse("contexts.json", fmt.Appendf(nil, `{"%05000d": 1}`, 0))
	if err == nil || len(err.Error()) > 1000 {
		t.Errorf("%.1100v", err)
	}
}
