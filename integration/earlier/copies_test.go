package earlier

import (
	"bytes"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"ursula/integration/lib/harness"
	"ursula/integration/lib/wire"
)

// copied is a stream of which `ursula stream copy` has made a copy. The copy's producers hold the
// command's checkpoints.
type copied struct{ source, copy string }

// copies returns one copy for each kind of checkpoint: of data, of the filler of a gap, and of a
// fold.
func (w writer) copies() []copied {
	root := wire.Root + w.folder
	return []copied{{root + "json", root + "copy/json"}, {root + "cut", root + "copy/cut"}, {w.in("trimmed").folder + "rows", root + "copy/rows"}}
}

// run copies a stream within a server. A checkpoint belongs to the source's URL, and the server's
// port changes. So the source has a fixed host, which the command reaches with the server as its
// proxy. Without authentication, the server answers under that host only with --insecure.
func (c copied) run(t *testing.T, server string, flags ...string) {
	t.Helper()
	env := []string{"HTTP_PROXY=" + server, "NO_PROXY=", "no_proxy="}
	harness.Command(t, env, slices.Concat([]string{"stream", "copy"}, flags, []string{"http://source.invalid" + c.source, server + c.copy})...)
}

// TestCopiesAreContinued continues the copies that a release has made. Only their checkpoints tell
// where those of trimmed sources end, and that the command has created them, without which it
// deletes none.
func TestCopiesAreContinued(t *testing.T) {
	eachFrom(t, 4, func(t *testing.T, dir string) {
		url := harness.Start(t, harness.Config{Dir: filepath.Join(dir, "data"), Args: []string{"--insecure"}}).URL()
		w := writer{t: t, client: wire.New(url)}
		for _, c := range append(writer{folder: inBucket}.copies(), writer{folder: onDisk}.copies()...) {
			before := w.ask(c.copy).Body
			w.append(c.source, `"later"`, jsonType)
			c.run(t, url)
			want := strings.TrimSuffix(string(before), "]") + ",\n\"later\"]"
			if got := w.ask(c.copy).Body; !bytes.Equal(got, []byte(want)) {
				t.Errorf("%s has %s, want %s", c.copy, got, want)
			}
			w.must(w.client.Delete(t.Context(), c.source))
			c.run(t, url, "--delete")
			if status := w.ask(c.copy).Status; status != http.StatusNotFound {
				t.Errorf("%s gets %d after the deletion of its source", c.copy, status)
			}
		}
	})
}
