package s3

import (
	"context"
	"net"
	"net/http"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	awshttp "github.com/aws/aws-sdk-go-v2/aws/transport/http"
)

const (
	// idleTimeout is how long the connection of a request may make no progress.
	idleTimeout = 30 * time.Second
	dialTimeout = 10 * time.Second
	// maxIdle is how many connections are kept for the next requests.
	maxIdle = 100
)

// network is how the store is reached.
type network struct {
	dial        func(ctx context.Context, network, address string) (net.Conn, error)
	idleTimeout time.Duration
}

func defaultNetwork() network {
	return network{(&net.Dialer{Timeout: dialTimeout}).DialContext, idleTimeout}
}

// transport returns the SDK's transport, with its certificates and proxies, using n's dialer.
// HTTP/2 is disabled, because multiplexing would hide a hung request from the idle timeout.
func (n network) transport(client aws.HTTPClient) *http.Transport {
	builder, ok := client.(*awshttp.BuildableClient)
	if !ok {
		builder = awshttp.NewBuildableClient()
	}
	t := builder.GetTransport()
	t.DialContext = func(ctx context.Context, kind, address string) (net.Conn, error) {
		c, err := n.dial(ctx, kind, address)
		if err != nil {
			return nil, err
		}
		return &idleTimeoutConn{Conn: c, timeout: n.idleTimeout}, nil
	}
	t.Protocols = new(http.Protocols)
	t.Protocols.SetHTTP1(true)
	t.ForceAttemptHTTP2 = false
	if t.TLSClientConfig != nil {
		// With AWS_CA_BUNDLE the SDK has cloned its transport, which made net/http offer h2.
		t.TLSClientConfig.NextProtos = []string{"http/1.1"}
	}
	t.MaxIdleConns, t.MaxIdleConnsPerHost = maxIdle, maxIdle
	t.IdleConnTimeout = n.idleTimeout / 2 // before the connection itself gives up
	return t
}

// idleTimeoutConn fails when neither direction makes progress. Both count, because a store is
// silent while it receives a large object.
type idleTimeoutConn struct {
	net.Conn
	timeout time.Duration
}

// Read implements net.Conn.
func (p *idleTimeoutConn) Read(b []byte) (int, error) {
	if err := p.extendDeadline(); err != nil {
		return 0, err
	}
	return p.Conn.Read(b)
}

// Write implements net.Conn. It also extends the deadline of a pending read.
func (p *idleTimeoutConn) Write(b []byte) (int, error) {
	if err := p.extendDeadline(); err != nil {
		return 0, err
	}
	return p.Conn.Write(b)
}

func (p *idleTimeoutConn) extendDeadline() error { return p.SetDeadline(time.Now().Add(p.timeout)) }
