package otlp

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"math"
	"net"
	"net/http"
	"os"
	"strconv"
	"strings"
	"time"

	"ursula/core/base/textfile"
)

// defaultTimeout is the default of OTEL_EXPORTER_OTLP_TIMEOUT.
const defaultTimeout = 10 * time.Second

// HTTPClient returns the client for the exporter of a signal. It differs from the exporter's own
// client in two ways:
//
//   - The timeout limits each attempt, not all attempts together. So an export is retried after a
//     timeout, and can wait for a long Retry-After.
//   - A refused or broken connection ends the export. So an absent collector is reported at once,
//     and delays neither a shutdown nor a function's response.
//
// The variables for the timeout and for TLS do not apply to a client that the exporter is given, so
// HTTPClient reads them. It skips invalid values, which the exporter still logs.
func HTTPClient(signal Signal) *http.Client {
	// The other values are those of the exporter's own transport.
	transport := &http.Transport{
		TLSClientConfig:     envTLS(signal),
		Proxy:               http.ProxyFromEnvironment,
		DialContext:         (&net.Dialer{Timeout: 30 * time.Second, KeepAlive: 30 * time.Second}).DialContext,
		ForceAttemptHTTP2:   true,
		IdleConnTimeout:     90 * time.Second,
		TLSHandshakeTimeout: 10 * time.Second,
	}
	return &http.Client{Transport: failFast{transport}, Timeout: envTimeout(signal)}
}

// failFast makes the errors of connections non-retryable, except timeouts and temporary errors.
type failFast struct{ next http.RoundTripper }

// RoundTrip implements http.RoundTripper.
func (f failFast) RoundTrip(r *http.Request) (*http.Response, error) {
	response, err := f.next.RoundTrip(r)
	if err == nil {
		return response, nil
	}
	if failure, ok := err.(interface{ Temporary() bool }); ok && failure.Temporary() {
		return nil, err
	}
	if _, ok := err.(tls.RecordHeaderError); ok {
		return nil, err // http.Client explains it as a server without TLS
	}
	return nil, errors.New(err.Error()) // the exporter classifies an error by its type
}

// envPrefixes returns the prefixes of the variables of a signal. The later one takes precedence.
func envPrefixes(signal Signal) []string {
	return []string{"OTEL_EXPORTER_OTLP_", "OTEL_EXPORTER_OTLP_" + string(signal) + "_"}
}

func env(name string) string { return strings.TrimSpace(os.Getenv(name)) }

// envFile returns the content of the file that a variable names, or nil if it cannot be read. The
// content is not decoded, so that it is valid exactly if the exporter finds it valid.
func envFile(name string) []byte {
	content, err := textfile.ReadRaw(env(name))
	if err != nil {
		return nil
	}
	return content
}

// envTimeout returns the timeout of an attempt, or 0 for none.
func envTimeout(signal Signal) time.Duration {
	const maxMillis = math.MaxInt64 / int64(time.Millisecond)
	timeout := defaultTimeout
	for _, prefix := range envPrefixes(signal) {
		millis, err := strconv.ParseInt(env(prefix+"TIMEOUT"), 10, 64)
		if err == nil && 0 <= millis && millis <= maxMillis {
			timeout = time.Duration(millis) * time.Millisecond
		}
	}
	return timeout
}

// envTLS returns the authorities and the client certificate that the variables name.
func envTLS(signal Signal) *tls.Config {
	config := new(tls.Config)
	for _, prefix := range envPrefixes(signal) {
		authorities := x509.NewCertPool()
		if authorities.AppendCertsFromPEM(envFile(prefix + "CERTIFICATE")) {
			config.RootCAs = authorities
		}
		pair, err := tls.X509KeyPair(envFile(prefix+"CLIENT_CERTIFICATE"), envFile(prefix+"CLIENT_KEY"))
		if err == nil {
			config.Certificates = []tls.Certificate{pair}
		}
	}
	return config
}
