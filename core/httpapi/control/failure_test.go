package control_test

import (
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"ursula/core/httpapi/control"
)

func TestTheStatusAndTheListNameAWebhooksError(t *testing.T) {
	serve := func(start func(*httptest.Server), handle func(http.ResponseWriter)) string {
		server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			_, _ = io.Copy(io.Discard, r.Body)
			handle(w)
		}))
		server.Config.ErrorLog = log.New(io.Discard, "", 0)
		start(server)
		t.Cleanup(server.Close)
		return server.URL
	}
	plain := func(handle func(http.ResponseWriter)) string { return serve((*httptest.Server).Start, handle) }
	answer := func(status int) string { return plain(func(w http.ResponseWriter) { http.Error(w, "SECRET", status) }) }
	raw := func(text string) string {
		return plain(func(w http.ResponseWriter) {
			if conn, _, err := http.NewResponseController(w).Hijack(); err == nil {
				_, _ = io.WriteString(conn, text)
				conn.Close()
			}
		})
	}
	// The client's end of a connection keeps its port, and does not listen.
	conn, err := net.Dial("tcp", strings.TrimPrefix(answer(200), "http://"))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()

	for name, c := range map[string]struct {
		url, reason, text string
		status            any
	}{
		"too large":   {answer(413), "http_status", "413", 413.0},
		"redirect":    {answer(308), "http_status", "redirects", 308.0},
		"refused":     {"http://" + conn.LocalAddr().String(), "connection_refused", "refused", nil},
		"certificate": {serve((*httptest.Server).StartTLS, nil), "tls_failed", "certificate", nil},
		"not TLS":     {strings.Replace(answer(200), "http:", "https:", 1), "tls_failed", "https", nil},
		"hangs up":    {raw(""), "invalid_response", "closed", nil},
		"not HTTP":    {raw("SECRET\r\n\r\n"), "invalid_response", "valid", nil},
		"cut":         {raw("HTTP/1.1 200 OK\r\nContent-Length: 99\r\n\r\n{"), "invalid_response", "complete", nil},
	} {
		t.Run(name, func(t *testing.T) {
			s := newSite(t, control.Options{})
			s.want(201, "PUT", "/subscriptions/s", fmt.Sprintf(`{"type":"webhook","pattern":"events/*","webhook":{"url":%q}}`, c.url+"/SECRET"))
			s.streams.Write("events/a", "x")
			var status object
			for status["status"] != "failed" {
				status = s.want(200, "GET", "/subscriptions/s", "")
			}
			for _, document := range []object{status, s.want(200, "GET", "/subscriptions", "")["subscriptions"].([]any)[0].(object)} {
				f := document["failure"].(object)
				if text := fmt.Sprint(f); f["code"] != "webhook_failed" || f["reason"] != c.reason || f["http_status"] != c.status ||
					!strings.Contains(f["message"].(string), c.text) || strings.Contains(text, "SECRET") || strings.Contains(text, "127.0.0.1") {
					t.Error(text)
				}
			}
		})
	}
}
