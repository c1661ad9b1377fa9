package stream

import (
	"testing"
	"unsafe"
)

// A server may have a million streams in memory. Go allocates 240 bytes, and then 256.
func TestAStreamAtRestIsSmall(t *testing.T) {
	if size := unsafe.Sizeof(state{}); size > 240 {
		t.Errorf("a state has %d bytes: keep what few streams need behind a pointer", size)
	}
}

// Each log entry allocates a command. Go allocates 512 bytes, and then 576.
func TestACommandIsSmall(t *testing.T) {
	if size := unsafe.Sizeof(Command{}); size > 512 {
		t.Errorf("a command has %d bytes: put small fields next to each other, or rare ones behind a pointer", size)
	}
}
