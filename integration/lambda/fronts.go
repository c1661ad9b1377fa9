package lambda

import (
	"bufio"
	"bytes"
	"encoding/base64"
	"encoding/json"
	"io"
	"maps"
	"net"
	"net/http"
	"strings"
	"unicode/utf8"
)

// maxJSON is what a load balancer takes from a function, in bytes.
const maxJSON = 1_000_000

// Balancer is an Application Load Balancer with the function in a target group.
type Balancer struct {
	Runtime *Runtime
	Multi   bool // the target group has multi-value headers
}

// ServeHTTP serves a client.
func (b Balancer) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	event, err := b.event(r)
	if err == nil {
		err = b.Runtime.invoke(event, func(response *http.Request) { b.respond(w, response) })
	}
	if err != nil {
		http.Error(w, err.Error(), http.StatusBadGateway)
	}
}

// event describes a request. The query is cut into pairs and not decoded.
func (b Balancer) event(r *http.Request) ([]byte, error) {
	body, err := io.ReadAll(r.Body)
	if err != nil {
		return nil, err
	}
	path, query, _ := strings.Cut(r.RequestURI, "?")
	header := forwarded(r)
	event := map[string]any{
		"requestContext": map[string]any{"elb": map[string]string{"targetGroupArn": "arn:aws:elasticloadbalancing:eu-central-1:1:targetgroup/a/1"}},
		"httpMethod":     r.Method, "path": path, "isBase64Encoded": !utf8.Valid(body), "body": text(body),
	}
	pairs := make(http.Header)
	for pair := range strings.SplitSeq(query, "&") {
		if name, value, _ := strings.Cut(pair, "="); name != "" {
			pairs[name] = append(pairs[name], value)
		}
	}
	if b.Multi {
		event["multiValueHeaders"], event["multiValueQueryStringParameters"] = header, pairs
	} else {
		event["headers"], event["queryStringParameters"] = last(header), last(pairs)
	}
	return json.Marshal(event)
}

// forwarded returns a request's headers as AWS passes them on, in lower case.
func forwarded(r *http.Request) map[string][]string {
	host, _, _ := net.SplitHostPort(r.RemoteAddr)
	header := map[string][]string{"host": {r.Host}, "x-forwarded-for": {host}, "x-forwarded-proto": {"https"}, "x-forwarded-port": {"443"}}
	for name, values := range r.Header {
		header[strings.ToLower(name)] = values
	}
	return header
}

// last keeps the last value of each name.
func last(all map[string][]string) map[string]string {
	kept := make(map[string]string)
	for name, values := range all {
		kept[name] = values[len(values)-1]
	}
	return kept
}

// text is a body as an event has it: in base64 unless it is text.
func text(body []byte) string {
	if utf8.Valid(body) {
		return string(body)
	}
	return base64.StdEncoding.EncodeToString(body)
}

// respond sends the client what the function has answered.
func (b Balancer) respond(w http.ResponseWriter, response *http.Request) {
	encoded, err := io.ReadAll(response.Body)
	var answer struct {
		StatusCode        int
		Headers           map[string]string
		MultiValueHeaders map[string][]string
		Body              string
		IsBase64Encoded   bool
	}
	if err == nil {
		err = json.Unmarshal(encoded, &answer)
	}
	if err != nil || len(encoded) > maxJSON || answer.StatusCode == 0 || b.Multi != (answer.MultiValueHeaders != nil) {
		http.Error(w, "502 of the load balancer", http.StatusBadGateway)
		return
	}
	for name, value := range answer.Headers {
		w.Header().Set(name, value)
	}
	maps.Copy(w.Header(), answer.MultiValueHeaders)
	body := []byte(answer.Body)
	if answer.IsBase64Encoded {
		if body, err = base64.StdEncoding.DecodeString(answer.Body); err != nil {
			http.Error(w, "502 of the load balancer", http.StatusBadGateway)
			return
		}
	}
	w.Header().Del("Content-Length") // it counts itself
	w.WriteHeader(answer.StatusCode)
	_, _ = w.Write(body)
}

// maxStreamed is what Lambda streams of one response, in bytes.
const maxStreamed = 200_000_000

// FunctionURL is the URL of the function, with the invoke mode RESPONSE_STREAM.
type FunctionURL struct{ Runtime *Runtime }

// ServeHTTP serves a client.
func (u FunctionURL) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	event, err := u.event(r)
	whole := false
	if err == nil {
		err = u.Runtime.invoke(event, func(response *http.Request) { whole = u.respond(w, response) })
	}
	if err != nil {
		http.Error(w, err.Error(), http.StatusBadGateway)
	} else if !whole {
		panic(http.ErrAbortHandler)
	}
}

// event describes a request in version 2.0 of the format.
func (u FunctionURL) event(r *http.Request) ([]byte, error) {
	body, err := io.ReadAll(r.Body)
	if err != nil {
		return nil, err
	}
	path, query, _ := strings.Cut(r.RequestURI, "?")
	header := make(map[string]string)
	for name, values := range forwarded(r) {
		header[name] = strings.Join(values, ",")
	}
	client, _, _ := net.SplitHostPort(r.RemoteAddr)
	return json.Marshal(map[string]any{
		"version": "2.0", "routeKey": "$default", "rawPath": path, "rawQueryString": query, "headers": header,
		"requestContext": map[string]any{
			"domainName": "abc.lambda-url.eu-central-1.on.aws",
			"http":       map[string]string{"method": r.Method, "path": path, "protocol": "HTTP/1.1", "sourceIp": client},
		},
		"isBase64Encoded": !utf8.Valid(body), "body": text(body),
	})
}

// respond sends the client what the function streams: a prelude of JSON, eight zero bytes, and the
// body. It reports whether the function has completed it.
func (u FunctionURL) respond(w http.ResponseWriter, response *http.Request) (whole bool) {
	if response.Header.Get("Content-Type") != "application/vnd.awslambda.http-integration-response" {
		http.Error(w, "the function does not stream", http.StatusBadGateway)
		return true
	}
	from := bufio.NewReader(response.Body)
	encoded, err := from.ReadBytes(0)
	var prelude struct {
		StatusCode int
		Headers    map[string]string
	}
	if err != nil || json.Unmarshal(bytes.TrimSuffix(encoded, []byte{0}), &prelude) != nil {
		return false
	}
	if _, err := io.CopyN(io.Discard, from, 7); err != nil {
		return false
	}
	for name, value := range prelude.Headers {
		w.Header().Set(name, value)
	}
	w.WriteHeader(prelude.StatusCode)
	to := flushed{w, http.NewResponseController(w)}
	n, err := io.Copy(to, io.LimitReader(from, maxStreamed+1))
	return err == nil && n <= maxStreamed && response.Trailer.Get("Lambda-Runtime-Function-Error-Type") == ""
}

// flushed sends each piece at once.
type flushed struct {
	io.Writer
	control *http.ResponseController
}

// Write implements io.Writer.
func (f flushed) Write(p []byte) (int, error) {
	n, err := f.Writer.Write(p)
	if err == nil {
		err = f.control.Flush()
	}
	return n, err
}
