package stream

import "testing"

func TestWhichCommandsOutdateACheckpoint(t *testing.T) {
	const name, id = "v1/s", MaxGroups
	m := NewMachine(0)
	retain := func(at uint64) Command {
		return Command{Op: OpTrim, Position: at, Before: new(uint64), Automatic: true}
	}
	fold := func(at uint64) Command {
		return Command{Op: OpFold, Fold: &Fold{At: at, Size: 2}, Data: []byte("1,")}
	}
	publish := func(at uint64) Command {
		return Command{Op: OpPublish, Snapshot: &Published{At: at, Digest: "d"}}
	}
	for i, step := range []struct {
		Command
		refused, want bool
	}{
		{Op: OpCreate, ContentType: "application/json", Data: []byte("1,2,3,4,5,6,7,8,9,"), Expiry: Forever()},
		{Command: retain(0)},
		{Command: fold(4), want: true},
		{Command: fold(6)},
		{Command: retain(2), want: true},
		{Command: retain(4)},
		{Command: publish(8)},
		{Op: OpAppend, Close: true},
		{Command: fold(6), refused: true},
		{Command: fold(8), want: true},
		{Command: retain(8), want: true},
		{Command: retain(10)}, // stops at the snapshot
		{Command: publish(12), want: true},
		{Op: OpTrim, Position: 12, Before: new(uint64), want: true},
	} {
		c := &step.Command
		c.Name, c.ID = name, id
		o := m.Outdating(c)
		r, _ := m.Apply(c, nil)
		if events := o.AppendEvent(nil, c, &r); (len(events) > 0) != step.want || (r.Err != nil) != step.refused {
			t.Errorf("step %d: %+v, %v", i, events, r.Err)
		}
	}
}
