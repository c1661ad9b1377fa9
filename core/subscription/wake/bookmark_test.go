package wake_test

import (
	"errors"
	"reflect"
	"testing"

	"ursula/core/subscription/wake"
)

func TestGoldenBookmark(t *testing.T) {
	b, want := wake.Bookmark{Stamps: wake.Stamps{0: 1200, 17: 34}, Blocks: 3, SkippedCloses: true}, golden(t, "bookmark.v1.json")
	if got := string(b.Encode()) + "\n"; got != want {
		t.Errorf("record\n%swant\n%s", got, want)
	}
	if back, err := wake.DecodeBookmark([]byte(want)); err != nil || !reflect.DeepEqual(back, b) {
		t.Errorf("decoded: %+v, %v", back, err)
	}
	for _, record := range []string{``, `{"v":2,"stamps":{"0":1}}`, `{"v":1,"stamps":{"0":-1}}`} {
		if back, err := wake.DecodeBookmark([]byte(record)); !errors.Is(err, wake.ErrRecord) || back.Stamps != nil {
			t.Errorf("%s: %+v, %v", record, back, err)
		}
	}
}
