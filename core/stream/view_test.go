package stream

import (
	"fmt"
	"testing"
)

// Streams that have expired count for what a list looks at: there may be a million, and the group
// waits for the list.
func TestAListLooksAtFewStreams(t *testing.T) {
	m := NewMachine(0)
	for i := range 5 {
		m.Apply(&Command{Op: OpCreate, Now: 1, Name: Name(fmt.Sprint("v1/", i)), ContentType: "text/plain", Expiry: Expiry{TTL: 1}}, nil)
	}
	m.Apply(&Command{Op: OpCreate, Now: 1, Name: "v1/9", ContentType: "text/plain", Expiry: Forever()}, nil)
	if found, next := m.List("v1/", "v1/", 1e6, 3); len(found) != 0 || next != "v1/3" {
		t.Errorf("the first three: %v, then %q", found, next)
	}
	if found, next := m.List("v1/", "v1/3", 1e6, 3); len(found) != 1 || next != "" {
		t.Errorf("the others: %v, then %q", found, next)
	}
}
