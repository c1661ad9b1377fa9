// Package sessions tests the session stores with their real frameworks.
package sessions

import (
	"testing"

	"ursula/integration/lib/harness"
)

func TestMain(m *testing.M) { harness.Main(m) }
