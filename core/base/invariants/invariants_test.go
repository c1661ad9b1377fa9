package invariants

import "testing"

func TestCheckPanicsOnlyWithTheTag(t *testing.T) {
	Check(true, "true")
	defer func() {
		if got := recover(); (got != nil) != Enabled {
			t.Errorf("the panic is %v, and Enabled is %v", got, Enabled)
		}
	}()
	Check(false, "false")
}

func TestMarksAreCountedOnlyWithTheTag(t *testing.T) {
	before := Marks()["a"]
	Mark("a")
	Mark("a")
	if got, want := Marks()["a"]-before, map[bool]int{true: 2}[Enabled]; got != want {
		t.Errorf("the mark was counted %d times, want %d", got, want)
	}
}
