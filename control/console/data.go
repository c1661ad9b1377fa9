package console

import (
	"bytes"
	"maps"
	"net/http"
	"net/url"
	"strings"

	"ursula/core/httpapi"
	"ursula/core/httpapi/problem"
)

// dataRoot is the path below which the scripts of the pages reach the public protocol.
const dataRoot = Root + "data"

// serveData passes a request of a page's script on to the streams.
func (c *Console) serveData(w http.ResponseWriter, r *http.Request) {
	if !fromScript(r) {
		problem.Write(w, problem.Problem{Status: http.StatusForbidden, Code: "console-only", Detail: "only the pages of the console may use this address"})
		return
	}
	// The cookie holds the credential, so a cached response must not reach the next user.
	w.Header().Set("Vary", "Cookie")
	http.StripPrefix(dataRoot, c.Streams).ServeHTTP(w, r)
}

// fromScript reports whether r is a fetch by a page of this origin. Other sites must not act for
// the signed-in user, and stream content must not become a document, script or worker of this
// origin. Browsers send Sec-Fetch headers to secure origins, including localhost. Clients that send
// none have no cookie that others could use.
func fromScript(r *http.Request) bool {
	if origin := r.Header.Get("Origin"); origin != "" {
		if u, err := url.Parse(origin); err != nil || u.Host != r.Host {
			return false
		}
	}
	site, purpose := r.Header.Get("Sec-Fetch-Site"), r.Header.Get("Sec-Fetch-Dest")
	return (site == "" || site == "same-origin") && (purpose == "" || purpose == "empty")
}

// streamPath returns the path of a stream in the public protocol, percent-encoded: the short one if
// the stream has one.
func streamPath(bucket, name string) string {
	root, path := rootAndPath(bucket, name)
	return root + path
}

// attributesPath returns the path of a stream's attributes in the public protocol.
func attributesPath(bucket, name string) string {
	root, path := rootAndPath(bucket, name)
	if root == "/"+bucket+"/" {
		return root + path + "/attrs"
	}
	return root + "__ds/attrs/" + path
}

// rootAndPath returns the two parts of streamPath.
func rootAndPath(bucket, name string) (root, path string) {
	segments := strings.Split(name, "/")
	for i, s := range segments {
		segments[i] = url.PathEscape(s)
	}
	path = strings.Join(segments, "/")
	switch {
	case bucket == builtIn:
		return httpapi.Root, path
	case httpapi.IsStream(&url.URL{Path: "/" + bucket + "/" + name}):
		return "/" + bucket + "/", path
	}
	return httpapi.RootOf(bucket), path
}

// builtIn is the bucket that every server has.
const builtIn = "v1"

// answer is the response of the public protocol to a request of the console itself.
type answer struct {
	status int
	header http.Header
	body   bytes.Buffer
}

// ask sends a request to the public protocol, with the credential of r.
func (c *Console) ask(r *http.Request, method, path string, query url.Values) *answer {
	return c.send(r, method, path, query, nil)
}

// send is ask with headers.
func (c *Console) send(r *http.Request, method, path string, query url.Values, header http.Header) *answer {
	a := &answer{status: http.StatusOK, header: make(http.Header)}
	c.Streams.ServeHTTP(a, request(r, method, path, query, header))
	return a
}

// request returns a request for the public protocol, with the credential of r.
func request(r *http.Request, method, path string, query url.Values, header http.Header) *http.Request {
	// This cannot fail, because the path is encoded.
	asked, _ := http.NewRequestWithContext(r.Context(), method, path+"?"+query.Encode(), http.NoBody)
	asked.RequestURI, asked.Host, asked.RemoteAddr, asked.TLS = asked.URL.RequestURI(), r.Host, r.RemoteAddr, r.TLS
	maps.Copy(asked.Header, header)
	if credential := r.Header["Authorization"]; credential != nil {
		asked.Header["Authorization"] = credential
	}
	return asked
}

// Header implements http.ResponseWriter.
func (a *answer) Header() http.Header { return a.header }

// WriteHeader implements http.ResponseWriter.
func (a *answer) WriteHeader(status int) { a.status = status }

// Write implements http.ResponseWriter.
func (a *answer) Write(p []byte) (int, error) { return a.body.Write(p) }
