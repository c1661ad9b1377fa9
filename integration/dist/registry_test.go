package dist_test

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"ursula/integration/lib/harness"
)

// sdkModules is a path among the packages that make has installed for the SDK.
func sdkModules(t *testing.T, elements ...string) string {
	return harness.Path(t, "edge", "sdk", "node_modules", filepath.Join(elements...))
}

// useLocalRegistry gives npm an empty cache, and a registry that serves the packages of sdkModules.
func useLocalRegistry(t *testing.T) {
	type object = map[string]any
	modules, mux := sdkModules(t), http.NewServeMux()
	mux.HandleFunc("GET /{name}", func(w http.ResponseWriter, r *http.Request) {
		name := r.PathValue("name")
		text, err := os.ReadFile(filepath.Join(modules, name, "package.json"))
		if err != nil {
			http.NotFound(w, r)
			return
		}
		var manifest object
		if err := json.Unmarshal(text, &manifest); err != nil {
			t.Errorf("%s: %v", name, err)
			return
		}
		manifest["dist"] = object{"tarball": "http://" + r.Host + "/archives/" + name}
		json.NewEncoder(w).Encode(object{"name": name, "versions": object{manifest["version"].(string): manifest}})
	})
	mux.HandleFunc("GET /archives/{name...}", func(w http.ResponseWriter, r *http.Request) {
		parent, name := filepath.Split(filepath.Join(modules, r.PathValue("name")))
		archive, err := exec.Command("tar", "--create", "--hard-dereference", "--directory", parent, name).Output()
		if err != nil {
			t.Errorf("pack %s: %v", name, err)
		}
		w.Write(archive)
	})
	registry := httptest.NewServer(mux)
	t.Cleanup(registry.Close)
	for name, value := range map[string]string{
		"registry": registry.URL, "noproxy": "127.0.0.1", "cache": t.TempDir(), "audit": "false", "update_notifier": "false",
	} {
		// npm reads both spellings, and the machine may have set either.
		t.Setenv("npm_config_"+name, value)
		t.Setenv("NPM_CONFIG_"+strings.ToUpper(name), value)
	}
}
