package dist_test

import (
	"testing"

	"ursula/integration/lib/harness"
	"ursula/integration/lib/testtier"
)

const _ = testtier.OwnTarget

func TestMain(m *testing.M) { harness.Main(m) }
