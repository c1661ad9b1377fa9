package bench

import (
	"context"
	"crypto/tls"
	"net"
)

// host is where requests to a node go, and what they say of the client.
type host struct {
	address string // with a port
	tls     *tls.Config
	token   string // "" for none
}

func (h host) dial(ctx context.Context) (net.Conn, error) {
	if h.tls != nil {
		d := tls.Dialer{Config: h.tls}
		return d.DialContext(ctx, "tcp", h.address)
	}
	var d net.Dialer
	return d.DialContext(ctx, "tcp", h.address)
}
