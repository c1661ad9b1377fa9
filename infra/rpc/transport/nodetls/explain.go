package nodetls

import (
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"syscall"
)

// explain adds to the error of a handshake what an operator can check.
func (b *bundle) explain(err error) error {
	var noTLS tls.RecordHeaderError
	switch {
	case errors.As(err, &noTLS):
		return fmt.Errorf("the peer is not an Ursula node, or has TLS disabled: %w", err)
	case errors.Is(err, io.EOF) || errors.Is(err, syscall.ECONNRESET):
		return fmt.Errorf("the peer closed the connection, perhaps because it has TLS disabled: %w", err)
	}
	return b.explainRefusal(err)
}

// explainRefusal names this node's certificate if the peer refuses it.
func (b *bundle) explainRefusal(err error) error {
	var remote *net.OpError
	if !errors.As(err, &remote) || remote.Op != "remote error" || !strings.Contains(remote.Error(), "certificate") {
		return err
	}
	return fmt.Errorf("the peer refuses certificate %s of %s, its log says why: %w", name(b.own()), b.files.Cert, remote)
}
