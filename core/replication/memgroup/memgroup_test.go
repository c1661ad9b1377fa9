package memgroup

import (
	"testing"

	"ursula/core/replication/group"
	"ursula/core/replication/group/grouptest"
)

func TestAcceptance(t *testing.T) {
	grouptest.Run(t, func(_ *testing.T, observer group.Observer) group.Engine { return New(0, observer) })
}
