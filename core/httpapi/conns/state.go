package conns

import (
	"net"
	"net/http"
	"time"
)

// TrackState is for http.Server.ConnState. It marks connections idle and active.
func TrackState(conn net.Conn, state http.ConnState) {
	c := Of(conn)
	if c == nil {
		return
	}
	switch state {
	case http.StateNew, http.StateIdle:
		c.MarkIdle(time.Now())
	case http.StateActive, http.StateHijacked:
		c.MarkActive()
	}
}

// Of returns the *Conn that conn wraps, or nil. It follows NetConn methods, and the
// wrapper of net/http for HTTP/2 connections without TLS.
func Of(conn net.Conn) *Conn {
	for {
		switch c := conn.(type) {
		case *Conn:
			return c
		case interface{ NetConn() net.Conn }:
			conn = c.NetConn()
		case interface{ UnencryptedNetConn() net.Conn }:
			conn = c.UnencryptedNetConn()
		default:
			return nil
		}
	}
}
