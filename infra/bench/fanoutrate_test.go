package bench

import (
	"math"
	"strings"
	"testing"
)

func TestFanoutRefusesARateWithoutAnInterval(t *testing.T) {
	for _, rate := range []float64{math.NaN(), math.Inf(1), 0, -1, 1e-320, 1e19} {
		_, err := Fanout{Subscribers: 1, Rate: rate}.Run(t.Context(), Target{}, Options{})
		if err == nil || !strings.Contains(err.Error(), "the rate is between") {
			t.Errorf("rate %v: %v", rate, err)
		}
	}
}
