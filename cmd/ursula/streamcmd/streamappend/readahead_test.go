package streamappend

import (
	"fmt"
	"strings"
	"testing"

	"ursula/integration/lib/testtier"
)

// The limit is on one message, however far the decoder reads ahead.
func TestLargeMessageInLongArray(t *testing.T) {
	testtier.Large(t)
	for _, size := range []int{17 << 20, 30 << 20} {
		t.Run(fmt.Sprint(size>>20, " MiB"), func(t *testing.T) {
			const small = 32
			text := `["` + strings.Repeat("x", size) + `"` + strings.Repeat(`,"`+strings.Repeat("y", 1<<20)+`"`, small) + "]"
			count := 0
			for _, err := range jsonValues(strings.NewReader(text)) {
				if err != nil {
					t.Fatalf("after %d messages: %v", count, err)
				}
				count++
			}
			if count != 1+small {
				t.Errorf("%d messages, want %d", count, 1+small)
			}
		})
	}
}
