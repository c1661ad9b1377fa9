package cluster

import (
	"net/http"
	"testing"

	"ursula/integration/lib/harness"
	"ursula/integration/lib/s3server"
	"ursula/integration/lib/testtier"
)

func TestRepairTakesBytesFromTheCacheOfAnyNode(t *testing.T) {
	testtier.LongOnly(t)
	harness.Parallel(t)
	p := startPatient(t, s3server.Start(t), Config{})
	p.backUpAndCompact()
	p.ctl("backup", "delete", "b", "--yes")
	p.ctl("scrub")
	p.forget()
	p.requireWhole() // fills the caches in memory
	for _, key := range p.keys(".cold") {
		p.send(http.MethodDelete, key, nil)
	}
	p.requireSaid(p.ctl("cold", "repair", "--dry-run"), "^would repair: .* from the cache of node ", "nothing would be lacking")
	p.requireSaid(p.ctl("cold", "repair"), "^repaired: .* from the cache of node ", "^searched: the cache of node 3", "nothing is lacking")
	p.forget()
	p.requireWhole()
}
