package conns

import (
	"crypto/tls"
	"io"
	"net"
	"time"
)

// MaxRefused is the highest number of open connections that were refused. A listener
// needs as many file descriptors in addition to Options.Max.
const MaxRefused = 32

// refusalWait bounds the time in which a refused client sends its request, and then the
// time in which it reads the response.
const refusalWait = time.Second

// refuse sends the refusal in the background. Above MaxRefused it closes the oldest refused
// connection, whose client is the most likely one to be silent.
func (l *Listener) refuse(c *net.TCPConn) {
	n := l.refusals.Add(1)
	if n == 1 {
		l.options.Log.Warn("refusing connections: the limit is reached", "max", l.options.Max)
	}
	oldest := &l.refused[n%MaxRefused]
	if *oldest != nil {
		_ = (*oldest).Close()
	}
	*oldest = c
	go sendRefusal(c, l.options.TLS, l.options.Refusal)
}

// sendRefusal waits for the request first, because some clients ignore a response that
// arrives earlier. It reads the request to its end, so that no reset overtakes the
// response.
func sendRefusal(c *net.TCPConn, secure *tls.Config, response []byte) {
	defer func() { _ = c.Close() }()
	_ = c.SetReadDeadline(time.Now().Add(refusalWait))
	var conn interface {
		net.Conn
		CloseWrite() error
	} = c
	if secure != nil {
		conn = tls.Server(c, secure)
	}
	_, _ = conn.Read(make([]byte, 512))
	_, _ = conn.Write(response)
	_ = conn.CloseWrite()
	_ = c.CloseWrite() // TLS has closed its own side only
	_ = c.SetReadDeadline(time.Now().Add(refusalWait))
	_, _ = io.Copy(io.Discard, c)
}
