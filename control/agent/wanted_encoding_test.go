package agent

import (
	"testing"

	"ursula/core/base/textfile/textfiletest"
)

func TestParseWantedInEveryEncoding(t *testing.T) {
	for name, raw := range textfiletest.Variants("{\n\"version\": \"é\",\n\"nodes\": {\"a\": {\"address\": \"10.0.1.10\"}}}\n") {
		if w, err := ParseWanted(raw); err != nil || w.Version != "é" || len(w.Nodes) != 1 {
			t.Errorf("%s: %+v, %v", name, w, err)
		}
	}
}
