package cold_test

import (
	"slices"
	"testing"

	"ursula/core/cold"
	"ursula/core/stream"
)

func TestDamageReaderDecodesOnlyAfterAChange(t *testing.T) {
	var reader cold.DamageReader
	m := stream.NewMachine(0)
	add := func(key string) *stream.Command { return cold.DamageNote{Key: key}.Add() }
	remove := func(i int) *stream.Command { return cold.DamageIn(0, m)[i].Remove() }
	change := func(commands ...*stream.Command) {
		t.Helper()
		for _, c := range commands {
			if r, _ := m.Apply(c, nil); r.Err != nil {
				t.Fatal(r.Err)
			}
		}
		got, want := reader.Notes(0, m), cold.DamageIn(0, m)
		if !slices.Equal(got, want) {
			t.Fatalf("the notes are %v, want %v", got, want)
		}
		if again := reader.Notes(0, m); len(got) > 0 && &again[0] != &got[0] {
			t.Error("an unchanged list was decoded again")
		}
	}
	change(add("b"))
	change(add("a"), add("c"))
	change(remove(1), add("b"))
	change(remove(2))
	change(remove(0), remove(1))
}
