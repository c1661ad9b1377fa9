package earlier

import (
	"bytes"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"ursula/integration/lib/harness"
	"ursula/integration/lib/wire"
)

// The damaged object differs from the good one by the case of a word.
const (
	damagedDir    = "damaged"
	goodWord      = "VICTIM"
	damagedWord   = "vIcTiM"
	damagedMetric = "ursula_store_missing_objects"
)

// victim returns the content of the damaged stream, which is large enough to leave the hot store.
func victim() string { return goodWord + strings.Repeat(".", 200_000) }

// makeDamaged adds a data directory to an archive. Its node has found an object damaged, and has
// committed that to the list of damage.
func makeDamaged(t *testing.T, archive string) {
	t.Helper()
	server := harness.Start(t, harness.Config{Args: append(small, "--groups", "1", "--flush-at", "0.01", "--evict-at", "0.02", "--cold-compress", "off")})
	client := wire.New(server.URL())
	writer{t: t, client: client}.create("victim", victim())
	harness.Command(t, nil, "ctl", "scrub", "--admin", server.AdminURL(), "--secret-file", server.AdminSecret())
	server.Kill()
	replaceInObject(t, server.Dir(), goodWord, damagedWord)
	server.Restart()
	await(t, func() bool {
		reply, err := client.Read(t.Context(), "victim", "-1")
		return err == nil && reply.Status >= http.StatusInternalServerError && fileWith(server.Dir(), "damage/g00000/") != ""
	})
	server.Kill()
	copyDir(t, server.Dir(), filepath.Join(archive, damagedDir))
}

// replaceInObject replaces a word in the cold object of a data directory that contains it.
func replaceInObject(t *testing.T, dir, word, with string) {
	t.Helper()
	object := fileWith(filepath.Join(dir, "cold"), word)
	content, err := os.ReadFile(object)
	if err == nil {
		err = os.WriteFile(object, bytes.ReplaceAll(content, []byte(word), []byte(with)), 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
}

// TestListedDamageIsKeptUntilItIsRepaired reads the stream only after the repair, so the node knows
// of the damage from the list of the release.
func TestListedDamageIsKeptUntilItIsRepaired(t *testing.T) {
	eachFrom(t, 7, func(t *testing.T, archive string) {
		dir := filepath.Join(archive, damagedDir)
		// The next checksum scan would find the damage again, and is due once the archive is
		// six days old.
		patrol := fmt.Appendf(nil, `{"began":%[1]q,"covered":%[1]q,"done":true}`, time.Now().UTC().Format(time.RFC3339))
		if err := os.WriteFile(filepath.Join(dir, "patrol.json"), patrol, 0o600); err != nil {
			t.Fatal(err)
		}
		server := harness.Start(t, harness.Config{Dir: dir})
		harness.Until(t, "the node reports the damage", func() bool { return server.Metric(damagedMetric) == 1 })
		server.Kill()
		replaceInObject(t, dir, damagedWord, goodWord)
		server.Restart()
		harness.Until(t, "the node reports no damage", func() bool { return server.Metric(damagedMetric) == 0 })
		require(t, wire.New(server.URL()), []answer{{Path: "victim", Status: http.StatusOK, Body: []byte(victim())}})
	})
}
