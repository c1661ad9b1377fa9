package health

import "testing"

// sized is a disk of so many bytes.
type sized int64

func (sized) MkdirAll(string) error          { return nil }
func (d sized) Free(string) (int64, error)   { return int64(d), nil }
func (d sized) Volume(string) (int64, error) { return int64(d), nil }

func TestFitVolume(t *testing.T) {
	configured := Sizes{SegmentBytes: 64 << 20, HotBytes: 1 << 30, Shards: 4}
	for volume, want := range map[sized]Sizes{
		1 << 40:   configured,
		4 << 30:   {64 << 20, 1 << 30, 2},
		100 << 20: {3 << 20, 25 << 20, 1},
	} {
		if got, err := FitVolume(volume, "data", configured); got != want || err != nil {
			t.Errorf("on %d bytes: %+v, %v, want %+v", volume, got, err, want)
		}
	}
	if _, err := FitVolume(sized(31<<20), "data", configured); err == nil {
		t.Error("a volume of 31 MiB is accepted")
	}
}

func TestTheDefaultLimitOfStreamsFollowsTheVolume(t *testing.T) {
	for volume, want := range map[int64]int{0: 1_000_000, 1 << 30: 1_000_000, 100 << 30: 52_428_800} {
		if got := DefaultMaxStreams(volume); got != want {
			t.Errorf("%d bytes: %d streams, want %d", volume, got, want)
		}
	}
}
