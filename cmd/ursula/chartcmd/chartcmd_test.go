package chartcmd

import (
	"crypto/tls"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"ursula/infra/rpc/transport/nodetls"
)

func TestServersAcceptTheCertificates(t *testing.T) {
	files, err := newCertificates(time.Now())
	if err != nil {
		t.Fatal(err)
	}
	if names, want := slices.Sorted(maps.Keys(files)), strings.Fields("ca.crt edge.crt edge.key node.crt node.key"); !slices.Equal(names, want) {
		t.Fatalf("the files are %v, want %v", names, want)
	}
	dir := t.TempDir()
	for name, text := range files {
		if err := os.WriteFile(filepath.Join(dir, name), text, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for _, owner := range []string{"node", "edge"} {
		own := nodetls.Files{Cert: filepath.Join(dir, owner+".crt"), Key: filepath.Join(dir, owner+".key"), CA: filepath.Join(dir, "ca.crt")}
		if err := own.Check(); err != nil {
			t.Fatal(err)
		}
		pair, err := tls.X509KeyPair(files[owner+".crt"], files[owner+".key"])
		if err != nil || slices.Contains(pair.Leaf.Subject.OrganizationalUnit, nodetls.EdgeUnit) != (owner == "edge") {
			t.Errorf("the certificate of the %s has another role: %v", owner, err)
		}
	}
}

func TestOnlyAnExistingSecretExcusesARefusal(t *testing.T) {
	for _, row := range []struct {
		status       int
		reason, want string
	}{
		{http.StatusCreated, "", "was created"},
		{http.StatusConflict, "AlreadyExists", "exists, and is unchanged"},
		{http.StatusConflict, "Conflict", ""},
		{http.StatusForbidden, "Forbidden", ""},
	} {
		server := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.Method != http.MethodPost || r.URL.Path != "/api/v1/namespaces/streams/secrets" {
				t.Errorf("got %s %s", r.Method, r.URL)
			}
			w.WriteHeader(row.status)
			_, _ = io.WriteString(w, `{"reason":"`+row.reason+`"}`)
		}))
		a := api{client: server.Client(), address: server.Listener.Addr().String(), namespace: "streams"}
		if got, err := a.createSecret(t.Context(), "s", nil); got != row.want || (err != nil) != (row.want == "") {
			t.Errorf("%d %s: got %q, %v", row.status, row.reason, got, err)
		}
		server.Close()
	}
}
