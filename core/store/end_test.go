package store_test

import (
	"testing"

	"ursula/core/store"
)

func TestUnfinishedRune(t *testing.T) {
	for text, want := range map[string]int{
		"": 0, "a": 0, "é": 0, "\xc3": 1, "a\xe2\x82": 2, "\xf0\x9f\x98": 3, "😀": 0,
		"\x80\x80\x80\x80": 0, "\xff": 0, "\xe2\x28": 0, "\xc3\xa9\xc3": 1, "\xf0": 1,
	} {
		if got := store.UnfinishedRune([]byte(text)); got != want {
			t.Errorf("UnfinishedRune(%q) = %d, want %d", text, got, want)
		}
	}
}
