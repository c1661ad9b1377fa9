package crash

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"ursula/integration/lib/harness"
	"ursula/integration/lib/linear"
	"ursula/integration/lib/testtier"
)

// TestAVolumeThatWasFull fills small volumes under a server with default settings, several
// times, and deletes everything that it has written each time. Appends go on by themselves,
// and as many as before, also after a restart.
func TestAVolumeThatWasFull(t *testing.T) {
	harness.Parallel(t)
	for _, mebibytes := range testtier.Scale([]int64{32, 100}, []int64{32, 60, 100, 200, 300}) {
		t.Run(fmt.Sprint(mebibytes), func(t *testing.T) {
			t.Parallel() // mostly the server waits for room
			onVolume(t, mebibytes<<20, func(t *testing.T, dir string) { fillAgain(t, dir, mebibytes<<20) })
		})
	}
}

func fillAgain(t *testing.T, dir string, size int64) {
	args := []string{"--cold-compress", "off"} // the appends must fill the volume
	server := harness.Start(t, harness.Config{Engine: "raft-wal", Dir: filepath.Join(dir, "data"), Args: args})
	for round := range testtier.Scale(3, 4) {
		w := newFullDisk(t, server, fmt.Sprintf("full/kept-%d", round), min(int(size/1000), linear.MaxSize))
		w.appendUntilAccepted()
		taken := w.appendUntilFull(size / 3)
		if t.Logf("round %d: %d of %d MiB", round, taken>>20, size>>20); taken < size/3 {
			t.Errorf("only %d bytes were taken", taken)
		}
		if round == 1 {
			w.requireKeptAfterKill()
		}
		w.requireReads()
		w.remove(w.kept)
	}
}

// appendUntilFull returns how many bytes were taken until all appends were refused for a
// while, in which the server finds no more space by itself. What was deleted before may take
// longer to leave the disk of a busy machine: least bytes have a minute.
func (w *fullDisk) appendUntilFull(least int64) (bytes int64) {
	w.t.Helper()
	const while = 40
	end := time.Now().Add(time.Minute)
	for refusals := 0; refusals < while || bytes < least && time.Now().Before(end); refusals++ {
		if w.append().OK() {
			bytes, refusals = bytes+int64(w.size), -1
			continue
		}
		time.Sleep(again)
	}
	return bytes
}

// TestATooSmallVolumeIsRefused starts a server where no journal can work.
func TestATooSmallVolumeIsRefused(t *testing.T) {
	harness.Parallel(t)
	onVolume(t, 20<<20, func(t *testing.T, dir string) {
		server := harness.Launch(t, harness.Config{Engine: "raft-wal", Dir: filepath.Join(dir, "data")})
		if code := server.Wait(t.Context()); code != 1 || !strings.Contains(server.Output(), "has 20 MiB and needs at least 32") {
			t.Errorf("exit code %d: %s", code, server.Output())
		}
	})
}
