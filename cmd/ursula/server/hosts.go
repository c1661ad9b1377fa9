package server

import (
	"crypto/tls"
	"net/http"
	"net/url"

	"golang.org/x/net/idna"

	"ursula/cmd/ursula/config"
	"ursula/core/httpapi/async"
	"ursula/core/httpapi/hosts"
	"ursula/core/httpapi/ports"
)

// underOwnHosts restricts the public port to the server's own host names, if being on loopback is
// all that protects it.
func (s *Server) underOwnHosts(o ports.PublicOptions) ports.PublicOptions {
	if s.config.Access.Auth != config.AuthNone || s.config.Access.Insecure {
		return o
	}
	names := s.config.AdminNames()
	if public, err := url.Parse(s.config.PublicURL); err == nil && public.Host != "" {
		ascii, _ := idna.ToASCII(hosts.Name(public.Host)) // an invalid name matches no request
		names = append(names, ascii)
	}
	// Every browser sends Host, but a client of HTTP/1.0 need not.
	isNamed := hosts.Filter(func(host string) bool { return host == "" || hosts.IsOwn(host, names) })
	isOwn := hosts.Filter(func(host string) bool { return isNamed(host) || s.isCertified(hosts.Name(host)) })
	refusal := refuse(http.StatusForbidden, "unknown-host", "without authentication, the server answers only under an IP address, localhost "+
		"and its own host names: name this host in --public-url, or set --auth or --insecure")
	newAsync := o.Async
	o.Handler = isOwn.Handler(o.Handler, s.telemetry.Middleware(refusal))
	o.Async = func() async.Handler { return isNamed.Async(newAsync()) }
	return o
}

// isCertified reports whether the certificate for clients is valid for a host name. It may read
// files, so an event loop must not call it.
func (s *Server) isCertified(name string) bool {
	if s.clientTLS == nil {
		return false
	}
	current, err := s.clientTLS.GetCertificate(new(tls.ClientHelloInfo))
	return err == nil && current.Leaf.VerifyHostname(name) == nil
}
