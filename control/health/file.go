package health

import (
	"bytes"
	"context"
	"encoding/json"
	"log/slog"
	"time"

	"ursula/core/cold"
	"ursula/core/replication/group"
)

const (
	healthFileName = "health.json"
	// saveHealthEvery is the time between two comparisons of the file with what is known.
	saveHealthEvery = 2 * time.Second
)

// Directory keeps small files in the data directory.
type Directory interface {
	Save(file string, content []byte) error
	// Load returns nil if there is no such file.
	Load(file string) ([]byte, error)
}

// healthFile keeps the age of unstored changes over a restart. Only
// reports depend on it, so a file that cannot be read or written is no reason to stop.
type healthFile struct {
	directory Directory
	lag       *storeLag // nil without checkpoints
	report    func(cold.Damage)
	log       *slog.Logger

	saved  []byte // the content of the file
	failed bool   // the last write failed
}

// savedHealth is the content of the file (docs/internals/formats/node.md).
type savedHealth struct {
	Groups map[uint32]group.StorePosition `json:"groups,omitempty"`
	// Objects is only read. Releases up to 0.6 have no other record of damage.
	Objects []cold.Damage `json:"objects,omitempty"`
}

// load passes on what an earlier process has saved.
func (f *healthFile) load() {
	h, err := f.read()
	if err != nil {
		f.log.Warn("ignoring "+healthFileName, "error", err)
		return
	}
	for _, d := range h.Objects {
		f.report(d)
	}
	if f.lag != nil {
		f.lag.resume(h.Groups)
	}
}

// read decodes the file, and sets f.saved. A missing file counts as an empty one.
func (f *healthFile) read() (savedHealth, error) {
	f.saved = []byte("{}")
	content, err := f.directory.Load(healthFileName)
	if err != nil || content == nil {
		return savedHealth{}, err
	}
	f.saved = content
	var h savedHealth
	err = json.Unmarshal(content, &h)
	return h, err
}

// run keeps the file current until ctx ends.
func (f *healthFile) run(ctx context.Context) {
	tick := time.NewTicker(saveHealthEvery)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
		case <-tick.C:
		}
		if f.lag != nil {
			f.lag.followLeaders()
		}
		if ctx.Err() != nil {
			return
		}
		f.save()
	}
}

// save updates the file, and logs the first of a series of failures.
func (f *healthFile) save() {
	err := f.writeIfChanged()
	if err != nil && !f.failed {
		f.log.Warn("failed to save "+healthFileName, "error", err)
	}
	f.failed = err != nil
}

func (f *healthFile) writeIfChanged() error {
	var h savedHealth
	if f.lag != nil {
		h.Groups = f.lag.groups()
	}
	content, err := json.Marshal(h)
	if err != nil || bytes.Equal(content, f.saved) {
		return err
	}
	if err := f.directory.Save(healthFileName, content); err != nil {
		return err
	}
	f.saved = content
	return nil
}
