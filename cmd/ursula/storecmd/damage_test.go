package storecmd

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"

	"ursula/control/stores"
	"ursula/core/node/datadir"
)

func TestRecoverCorrectsAFlippedBitInTheSettings(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, dir, _ := startWithStore(t)
		if err := n.Close(); err != nil {
			t.Fatal(err)
		}
		random := rand.New(rand.NewPCG(1, 1))
		for _, file := range []string{datadir.IdentityPath(dir), filepath.Join(dir, stores.HistoryFile)} {
			content, err := os.ReadFile(file)
			if err != nil {
				t.Fatal(err)
			}
			for range 5 {
				// Bit 5 is a letter's case, which keys ignore.
				at, bit := random.IntN(len(content)), byte(1)<<random.IntN(5)
				content[at] ^= bit
				written := os.WriteFile(file, content, 0o600)
				out, err := run(t, NewRecover(), "--data", dir, "--dry-run", "--partial")
				want := fmt.Sprintf("%s corrects a flipped bit at offset %d\n", file, at)
				if content[at] ^= bit; err != nil || !strings.Contains(out, "5      "+dir) || !strings.Contains(out, want) {
					t.Errorf("%v; no %q in:\n%s", err, want, out)
				}
				if err := errors.Join(written, os.WriteFile(file, content, 0o600)); err != nil {
					t.Fatal(err)
				}
			}
		}
	})
}
