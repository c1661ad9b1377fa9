package cluster

import (
	"testing"

	"ursula/integration/lib/harness"
	"ursula/integration/lib/testtier"
)

const _ = testtier.Processes | testtier.StartFirst

func TestMain(m *testing.M) { harness.Main(m) }
