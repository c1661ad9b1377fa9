package manual

import (
	"testing"

	"ursula/integration/lib/harness"
	"ursula/integration/lib/testtier"
)

const _ = testtier.Processes

func TestMain(m *testing.M) { harness.Main(m) }
