package dist_test

import (
	"testing"

	"ursula/integration/lib/harness"
)

func TestMain(m *testing.M) { harness.Main(m) }
