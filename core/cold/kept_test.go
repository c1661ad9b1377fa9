package cold

import (
	"fmt"
	"testing"
	"time"

	"ursula/core/cold/coldobject"
	"ursula/core/cold/deletion"
)

// Each round of the flusher goes through published.unneeded, so the garbage that backups keep must
// not be there.
func TestKeptGarbageIsSetAsideUntilItsBackupGoes(t *testing.T) {
	const days, perDay = 30, 100
	p := &published{unneeded: map[string]unneededObject{}, pins: newBackupPins(nil, 0, time.Now())}
	var notes []BackupNote
	for day := range uint64(days) {
		n := BackupNote{Name: fmt.Sprint("day-", day), To: (day + 1) * perDay}
		var ids []coldobject.ID
		for i := range uint64(perDay) {
			id := coldobject.ID{Object: n.To - i}
			p.unneeded[id.Key()], ids = unneededObject{}, append(ids, id)
		}
		notes = append(notes, n)
		p.pins.all = append(p.pins.all, &backupPin{note: n, keys: deletion.NewObjectSet(ids)})
	}
	for _, want := range []int{0, perDay} {
		p.pins.update(notes, nil, time.Now())
		p.pins.expire(time.Now(), false)
		keys := p.deletable(time.Now(), maxGarbage)
		p.release(coldobject.ID{Object: days * perDay}.Key(), time.Now()) // as each checkpoint does
		if len(keys) != want || len(p.unneeded) != want {
			t.Errorf("with %d backups, %d of %d objects are deletable, want %d", len(notes), len(keys), len(p.unneeded), want)
		}
		notes = notes[1:]
	}
}
