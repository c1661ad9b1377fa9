package otlp

import (
	"crypto/tls"
	"errors"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"ursula/integration/lib/certificate"
)

func TestTheTimeoutComesFromTheVariables(t *testing.T) {
	for _, row := range []struct {
		general, traces string
		want            time.Duration
	}{
		{"", "", 10 * time.Second},
		{"2000", "", 2 * time.Second},
		{"2000", " 500 ", 500 * time.Millisecond},
		{"2000", "0", 0},
		{"2000", "5s", 2 * time.Second},
		{"-1", "9223372036855", 10 * time.Second},
	} {
		t.Setenv("OTEL_EXPORTER_OTLP_TIMEOUT", row.general)
		t.Setenv("OTEL_EXPORTER_OTLP_TRACES_TIMEOUT", row.traces)
		t.Setenv("OTEL_EXPORTER_OTLP_METRICS_TIMEOUT", "1")
		if got := HTTPClient(Traces).Timeout; got != row.want {
			t.Errorf("%+v: the timeout is %v", row, got)
		}
	}
}

func TestACollectorWithoutTLSIsNamedAsSuch(t *testing.T) {
	collector := httptest.NewServer(http.NotFoundHandler())
	defer collector.Close()
	_, err := HTTPClient(Traces).Get("https://" + collector.Listener.Addr().String())
	if !errors.Is(err, http.ErrSchemeMismatch) {
		t.Errorf("the error is %v", err)
	}
}

func TestCertificatesComeFromTheVariables(t *testing.T) {
	right, trust := certificate.Write(t, t.TempDir())
	wrong, _ := certificate.Write(t, t.TempDir())
	pair, err := tls.LoadX509KeyPair(right, right)
	if err != nil {
		t.Fatal(err)
	}
	collector := httptest.NewUnstartedServer(http.NotFoundHandler())
	collector.Config.ErrorLog = log.New(io.Discard, "", 0)
	collector.TLS = &tls.Config{Certificates: []tls.Certificate{pair}, ClientAuth: tls.RequireAndVerifyClientCert, ClientCAs: trust.RootCAs}
	collector.StartTLS()
	defer collector.Close()

	for _, row := range []struct {
		name             string
		general, metrics string // the files of all three variables
		connects         bool
	}{
		{"none", "", "", false},
		{"general", right, "", true},
		{"the signal's takes precedence", wrong, right, true},
		{"also if it is wrong", right, wrong, false},
		{"a missing file is skipped", right, wrong + ".missing", true},
	} {
		for _, name := range []string{"CERTIFICATE", "CLIENT_CERTIFICATE", "CLIENT_KEY"} {
			t.Setenv("OTEL_EXPORTER_OTLP_"+name, row.general)
			t.Setenv("OTEL_EXPORTER_OTLP_METRICS_"+name, row.metrics)
		}
		response, err := HTTPClient(Metrics).Get(collector.URL)
		if err == nil {
			response.Body.Close()
		}
		if (err == nil) != row.connects {
			t.Errorf("%s: the error is %v", row.name, err)
		}
	}
}
