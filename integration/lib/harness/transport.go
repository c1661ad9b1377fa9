package harness

import "net/http"

// ProtectDefaultTransport moves the plain HTTP connections of http.DefaultTransport into a pool
// that httptest does not close. Call it once, before parallel tests start; Main does so.
//
// httptest.Server.Close closes all idle connections of http.DefaultTransport. A connection becomes
// idle just before its response without a body is delivered, so the end of one test would
// occasionally fail a request of another.
func ProtectDefaultTransport() {
	shared := http.DefaultTransport.(*http.Transport)
	shared.RegisterProtocol("http", shared.Clone())
}
