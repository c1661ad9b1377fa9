package httpapi_test

import (
	"strings"
	"testing"
)

// net/http serves one request of a connection at a time, so a client with two connections never
// exceeds a limit of two.
func TestAPipelineLeavesConcurrencyForOtherConnections(t *testing.T) {
	p := openPublicPort(t, true, "concurrent = 2")
	p.commits.Lock()
	pipeline := p.send(strings.Repeat(annAppends("a"), 3))
	<-p.begun
	p.expect(p.send(rawRequest("GET", textURL, "", asAnn)), 200)
	p.commits.Unlock()
	p.expect(pipeline, 204, 204, 204)
}
