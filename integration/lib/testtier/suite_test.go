package testtier

import "testing"

func TestATestRunsUnlessAllItsSuitesAreLeftOut(t *testing.T) {
	for _, c := range []struct {
		omitted, changed string
		want             bool
	}{
		{"", "", true},
		{"helm", "none", true},
		{"helm browsers", "none", false},
		{"helm browsers", "core/stream tier", false},
		{"helm browsers", "core/stream integration/lib/testtier", true},
	} {
		t.Setenv(OmittedVar, c.omitted)
		t.Setenv(ChangedVar, c.changed)
		if got := Runs(Helm, Browsers); got != c.want {
			t.Errorf("without %q, and with changes in %q, it runs: %t, want %t", c.omitted, c.changed, got, c.want)
		}
	}
}
