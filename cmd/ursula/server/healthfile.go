package server

import (
	"bytes"
	"context"
	"encoding/json"
	"log/slog"
	"time"

	"ursula/core/cold"
	"ursula/core/cold/audit"
	"ursula/core/node"
	"ursula/core/replication/group"
)

const (
	healthFileName = "health.json"
	// saveHealthEvery is the time between two comparisons of the file with what is known.
	saveHealthEvery = 2 * time.Second
)

// healthFile keeps the age of unstored changes and the list of lost objects over a restart. Only
// reports depend on it, so a file that cannot be read or written is no reason to stop.
type healthFile struct {
	directory *node.Directory
	lag       *storeLag // nil without checkpoints
	auditor   *audit.Auditor
	log       *slog.Logger

	saved  []byte
	failed bool // the last write
}

// savedHealth is the content of the file (docs/formats/node.md).
type savedHealth struct {
	Groups  map[uint32]group.StorePosition `json:"groups,omitempty"`
	Objects []cold.Damage                  `json:"objects,omitempty"`
}

func (f *healthFile) load() {
	f.saved = []byte("{}")
	content, err := f.directory.Load(healthFileName)
	var h savedHealth
	if err == nil && content != nil {
		f.saved, err = content, json.Unmarshal(content, &h)
	}
	if err != nil {
		f.log.Warn("ignoring "+healthFileName, "error", err)
		return
	}
	f.auditor.Resume(h.Objects)
	if f.lag != nil {
		f.lag.resume(h.Groups)
	}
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

func (f *healthFile) save() {
	h := savedHealth{Objects: f.auditor.Objects()}
	if f.lag != nil {
		h.Groups = f.lag.groups()
	}
	content, err := json.Marshal(h)
	if err == nil && !bytes.Equal(content, f.saved) {
		err = f.directory.Save(healthFileName, content)
	}
	if err == nil {
		f.saved = content
	} else if !f.failed {
		f.log.Warn("failed to save "+healthFileName, "error", err)
	}
	f.failed = err != nil
}
