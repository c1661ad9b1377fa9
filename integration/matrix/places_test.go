package matrix

import "strings"

// The tenants. Each has a bucket, and a tree of streams below /v1/stream/.
const (
	acme   = "acme"
	open   = "open"   // everybody may read its streams
	copies = "copies" // a second bucket that the credentials of acme may use
	rival  = "rival"
)

// Streams that exist beside those of the cases, in each form.
const (
	template = "template" // a stream that has one message, and is only forked
	journal  = "journal"  // a stream that is only appended to
)

// form is a way to name a stream in a URL.
type form string

const (
	builtIn      form = "/v1/stream/"
	inBucket     form = "bucket"
	withAffinity form = "affinity key"
)

func forms() []form { return []form{builtIn, inBucket, withAffinity} }

// place is the name of a stream.
type place struct {
	form         form
	tenant, name string
}

func (p place) sibling(name string) place { return place{p.form, p.tenant, name} }

// split returns the bucket, "" for the built-in one, and the path in it.
func (p place) split() (bucket, path string) {
	switch p.form {
	case builtIn:
		return "", p.tenant + "/" + p.name
	case withAffinity:
		return p.tenant, "room/" + p.name
	}
	return p.tenant, p.name
}

// path returns the path of the stream's URL.
func (p place) path() string {
	bucket, path := p.split()
	if bucket == "" {
		return "/v1/stream/" + path
	}
	return "/" + bucket + "/" + path
}

// extension returns path and query of an extension, at an offset if that is not "".
func (p place) extension(name, offset string) string {
	bucket, path := p.split()
	switch {
	case bucket != "":
		return strings.TrimSuffix(p.path()+"/"+name+"/"+offset, "/")
	case offset == "":
		return "/v1/stream/__ds/" + name + "/" + path
	}
	return "/v1/stream/__ds/" + name + "/" + path + "?offset=" + offset
}

// listing returns path and query of a list that has this stream only. No name is a prefix of
// another.
func (p place) listing() string {
	bucket, path := p.split()
	if bucket == "" {
		return "/v1/stream/__ds/streams?prefix=" + path
	}
	return "/" + bucket + "/streams?prefix=" + path
}
