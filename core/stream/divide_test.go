package stream

import (
	"reflect"
	"testing"

	"ursula/core/base/feature"
)

func TestAFlushDividesRanges(t *testing.T) {
	const data = "1,\n2,\n3,\n"
	whole := []StoredRange{{To: Mark{9, 3}, Object: 1, Offset: 10}}
	for name, test := range map[string]struct {
		version  uint64
		from, to Mark
		want     []StoredRange
	}{
		"middle": {feature.LargeGroups, Mark{4, 1}, Mark{6, 2}, []StoredRange{
			{To: Mark{4, 1}, Object: 1, Offset: 10}, {From: Mark{4, 1}, To: Mark{6, 2}, Object: 2}, {From: Mark{6, 2}, To: Mark{9, 3}, Object: 1, Offset: 16},
		}},
		"at its ends":      {feature.LargeGroups, Mark{}, Mark{9, 3}, []StoredRange{{To: Mark{9, 3}, Object: 2}}},
		"too many records": {feature.LargeGroups, Mark{}, Mark{6, 4}, whole},
		"earlier version":  {feature.Workers, Mark{4, 1}, Mark{6, 2}, whole},
	} {
		m := NewMachine(0)
		m.featureVersion = test.version
		m.Apply(&Command{Op: OpCreate, Name: "v1/a", ContentType: "application/json", Data: []byte(data), Expiry: Forever()}, nil)
		id := m.Freeze().Stored("v1/a").Info.ID
		m.Apply(&Command{Op: OpFlush, Flush: &Flush{Object: 1, Ranges: []FlushedRange{{"v1/a", id, 0, 9, 10}}}}, nil)
		sent := Command{Op: OpFlush, Flush: &Flush{
			Object: 2, Ranges: []FlushedRange{{"v1/a", id, test.from.Position, test.to.Position, 0}},
			Divisions: []Division{{"v1/a", id, test.from}, {"v1/a", id, test.to}},
		}}
		c, err := DecodeCommand(AppendCommand(nil, &sent))
		if err != nil || c.MinFeatureVersion() != feature.LargeGroups {
			t.Fatalf("%s: %v, feature version %d", name, err, c.MinFeatureVersion())
		}
		m.Apply(&c, nil)
		state := m.Freeze()
		if got := state.Stored("v1/a").Ranges; !reflect.DeepEqual(got, test.want) {
			t.Errorf("%s: the ranges are %+v, want %+v", name, got, test.want)
		}
		if a, b := state.LiveIn(1), state.LiveIn(2); a.Ranges+b.Ranges != len(test.want) || a.Bytes+b.Bytes != 9 {
			t.Errorf("%s: the objects have %+v and %+v", name, a, b)
		}
		if m.Evict(1 << 20); m.Memory() != 0 {
			t.Errorf("%s: %d bytes cannot be evicted", name, m.Memory())
		}
	}
}
