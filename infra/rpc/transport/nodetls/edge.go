package nodetls

import (
	"crypto/tls"
	"net"
	"slices"
)

// EdgeUnit is the organizational unit in the subject of a certificate that makes it an edge's.
const EdgeUnit = "ursula-edge"

// IsEdge reports whether the certificate at the other end of a secured connection is an edge's.
func IsEdge(conn net.Conn) bool {
	secured, ok := conn.(*tls.Conn)
	if !ok {
		return false
	}
	chain := secured.ConnectionState().PeerCertificates
	return len(chain) > 0 && slices.Contains(chain[0].Subject.OrganizationalUnit, EdgeUnit)
}
