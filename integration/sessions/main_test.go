// Package sessions tests the session stores with their real frameworks.
package sessions

import (
	"testing"

	"ursula/integration/lib/harness"
	"ursula/integration/lib/testtier"
)

const _ = testtier.Processes

func TestMain(m *testing.M) { harness.Main(m) }
