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
