package lru_test

import (
	"testing"

	"ursula/core/base/lru"
)

type size int

func (s size) Memory() int { return int(s) }

func TestTheCacheIsBoundedInBytes(t *testing.T) {
	c := lru.New[rune, size](30)
	want := func(keys string) {
		t.Helper()
		got := ""
		for _, key := range "abcdef" {
			if _, ok := c.Get(key); ok {
				got += string(key)
			}
		}
		if got != keys {
			t.Fatalf("the cache has %q, want %q", got, keys)
		}
	}
	for _, key := range "abc" {
		c.Add(key, 10)
	}
	c.Get('a')
	c.Add('d', 10)
	want("acd")
	c.Remove('a')
	c.Remove('a')
	c.Add('c', 10)
	c.Add('e', 10)
	want("cde")
	c.Add('f', 31)
	want("cde")
	c.Add('f', 20)
	want("ef")
}
