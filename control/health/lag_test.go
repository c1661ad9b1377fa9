package health

import (
	"log/slog"
	"slices"
	"testing"

	"ursula/core/cold"
)

type oneFile struct{ content []byte }

func (f *oneFile) Load(string) ([]byte, error) { return f.content, nil }

func (f *oneFile) Save(_ string, content []byte) error {
	f.content = content
	return nil
}

func TestDamageThatAnEarlierReleaseSavedIsReportedOnce(t *testing.T) {
	directory := &oneFile{[]byte(`{"objects":[{"key":"g00000/0000000000000001.cold","offset":7,"length":9}]}`)}
	var reported []cold.Damage
	for range 2 {
		f := healthFile{directory: directory, log: slog.New(slog.DiscardHandler), report: func(d cold.Damage) { reported = append(reported, d) }}
		f.load()
		f.save()
	}
	if want := (cold.Damage{Key: "g00000/0000000000000001.cold", Offset: 7, Length: 9}); !slices.Equal(reported, []cold.Damage{want}) {
		t.Errorf("reported %+v", reported)
	}
}
