package streamcmd

import (
	"errors"
	"io"
	"strings"
	"testing"
)

func TestCreateSucceedsOnlyIfTheStreamBeginsWithItsData(t *testing.T) {
	s := newServer(t, 0)
	long := strings.Repeat("several pages ", 300_000)
	for _, c := range []struct {
		contentType, first, again string
		want                      error
	}{
		{"text/plain", "monday", "monday", nil},
		{"text/plain", "monday", "", nil},
		{"text/plain", "monday", "tuesday", errDataNotStored},
		{"text/plain", "monday", "monday, tuesday", errDataNotStored},
		{"text/plain", "", "monday", errDataNotStored},
		{"text/plain", long + "a", long + "a", nil},
		{"text/plain", long + "a", long + "b", errDataNotStored},
		{"application/json", `[{"a":1},[2]]`, "[ {\"a\": 1},\n[2] ]", nil},
		{"application/json", `12`, `1`, errDataNotStored},
		{"application/json", `[1]`, `[1,2]`, errDataNotStored},
	} {
		s.streams++
		create := []string{"create", s.root + strings.Repeat("s", s.streams), "--content-type", c.contentType}
		do(t, c.first, create...)
		if _, err := runCommand(t.Context(), strings.NewReader(c.again), io.Discard, create...); !errors.Is(err, c.want) {
			t.Errorf("%.20q after %.20q: got %v, want %v", c.again, c.first, err, c.want)
		}
	}
}
