// Package console serves the web console, with pages about streams and servers.
//
// The server renders the pages, and small scripts update them. There is no build step, and nothing
// is loaded from other sites. Stream content is untrusted: it appears in pages only as text, with
// control characters as escapes, and the browser cannot open it as a document or script of this
// origin.
//
// The console is a client of the public protocol and has no rights of its own. It sends each
// request with the user's credential, and the access policy decides. It does not know how streams
// are stored or how the cluster works.
package console

import (
	"context"
	"crypto/sha256"
	"embed"
	"encoding/base64"
	"io/fs"
	"net/http"
	"strings"
	"time"

	"ursula/control/history"
	"ursula/control/placement"
	"ursula/core/httpapi"
	"ursula/core/httpapi/access"
)

// Root is the console's path prefix.
const Root = "/console/"

// Options configure a Console. All but Status and EdgeHealth are required.
type Options struct {
	Streams http.Handler  // the public protocol
	Access  access.Policy // decides who may see the servers

	// URL returns the base URL of the public protocol, for the commands that pages show.
	URL func(r *http.Request) string

	// Public means that untrusted clients can reach the console. The servers page then requires a
	// credential, even if the admin port does not.
	Public bool

	// Status describes the servers. It reports false while that is not known, or never will be
	// here. It may take some seconds.
	Status func() (placement.Status, bool)

	// History returns the recent appends of a member, or with "" those of this server. It is called
	// concurrently, and returns when ctx ends.
	History func(ctx context.Context, member string) ([]history.Sample, error)

	// EdgeHealth describes the edge that serves the console, which is not in Status. It is nil on
	// nodes.
	EdgeHealth func() placement.Health

	// Now is the clock by which ages are shown. The default is time.Now.
	Now func() time.Time
}

// Console serves everything below Root. Do not mount it in an http.ServeMux, which redirects
// streams whose names have "//" or dot segments.
type Console struct {
	Options
	pages http.Handler
}

// New returns a Console.
func New(o Options) *Console {
	if o.Now == nil {
		o.Now = time.Now
	}
	c := &Console{Options: o}
	mux := http.NewServeMux()
	mux.HandleFunc("GET "+Root+"{$}", c.streams)
	mux.HandleFunc("GET "+Root+"stream", c.stream)
	mux.HandleFunc("POST "+Root+"create", c.create)
	mux.HandleFunc("POST "+Root+"close", c.close)
	mux.HandleFunc("POST "+Root+"delete", c.delete)
	mux.HandleFunc("GET "+Root+"subscription", c.subscription)
	mux.HandleFunc("GET "+Root+"buckets", c.buckets)
	mux.HandleFunc("GET "+Root+"servers", c.servers)
	mux.HandleFunc("GET "+Root+"sign-in", c.askForToken)
	mux.HandleFunc("POST "+Root+"sign-in", c.signIn)
	mux.HandleFunc("POST "+Root+"sign-out", c.signOut)
	mux.Handle("GET "+assetsRoot, newAssets())
	mux.HandleFunc(Root, c.notFound)
	c.pages = http.NewCrossOriginProtection().Handler(mux)
	return c
}

// ServeHTTP implements http.Handler.
func (c *Console) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	r = withCredential(r)
	if strings.HasPrefix(r.URL.Path, dataRoot) {
		c.serveData(w, r)
		return
	}
	setPolicies(w.Header())
	if bucket := searchOf(r).bucket; bucket != builtIn && !httpapi.IsBucketName(bucket) {
		c.refuseBucket(w, r)
		return
	}
	c.pages.ServeHTTP(w, r)
}

// FromRoot redirects a GET of "/" to the console, and passes all other requests to rest.
func FromRoot(rest http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/" && (r.Method == http.MethodGet || r.Method == http.MethodHead) {
			http.Redirect(w, r, Root, http.StatusFound)
			return
		}
		rest.ServeHTTP(w, r)
	})
}

// setPolicies sets security headers that allow only what the console's own assets need.
func setPolicies(h http.Header) {
	h.Set("Content-Security-Policy", "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; "+
		"form-action 'self'; base-uri 'none'; frame-ancestors 'none'")
	h.Set("X-Content-Type-Options", "nosniff")
	h.Set("Referrer-Policy", "no-referrer")
	h.Set("Cross-Origin-Opener-Policy", "same-origin")
	h.Set("Cross-Origin-Resource-Policy", "same-origin")
	h.Set("Cache-Control", "no-store")
}

// assetsRoot is the path of styles and scripts.
const assetsRoot = Root + "assets/"

//go:embed assets
var files embed.FS

// newAssets serves styles and scripts. Browsers cache them and revalidate by ETag.
func newAssets() http.Handler {
	tags := make(map[string]string)
	// An embed.FS has no errors.
	_ = fs.WalkDir(files, "assets", func(path string, _ fs.DirEntry, _ error) error {
		if content, err := files.ReadFile(path); err == nil {
			sum := sha256.Sum256(content)
			tags[Root+path] = `"` + base64.RawURLEncoding.EncodeToString(sum[:12]) + `"`
		}
		return nil
	})
	served := http.StripPrefix(Root, http.FileServerFS(files))
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if tag := tags[r.URL.Path]; tag != "" {
			w.Header().Set("Etag", tag)
			w.Header().Set("Cache-Control", "no-cache")
			served.ServeHTTP(w, r)
			return
		}
		http.NotFound(w, r)
	})
}
