package console

import (
	"net/http"
	"regexp"
	"strings"

	g "maragu.dev/gomponents"
	h "maragu.dev/gomponents/html"
)

// cookie names the session cookie that holds the user's token. Scripts cannot read it, and other
// sites cannot use it.
const cookie = "ursula-console"

// tokens matches the syntax of bearer tokens (RFC 6750).
var tokens = regexp.MustCompile(`^[A-Za-z0-9._~+/-]+=*$`)

// maxToken limits a token's length, so that it fits into a cookie.
const maxToken = 3800

// withCredential returns r with the token of its cookie as a credential for the access policy.
func withCredential(r *http.Request) *http.Request {
	c, err := r.Cookie(cookie)
	if err != nil || r.Header.Get("Authorization") != "" {
		return r
	}
	r = r.Clone(r.Context())
	r.Header.Set("Authorization", "Bearer "+c.Value)
	return r
}

func signedIn(r *http.Request) bool {
	_, err := r.Cookie(cookie)
	return err == nil
}

// signIn stores a token in the cookie. The access policy validates it with the next request.
func (c *Console) signIn(w http.ResponseWriter, r *http.Request) {
	r.Body = http.MaxBytesReader(w, r.Body, 16<<10)
	token := strings.TrimSpace(r.PostFormValue("token"))
	if len(token) > maxToken || !tokens.MatchString(token) {
		c.refuseToken(w, r, http.StatusBadRequest, "This is not a token: it has letters, digits and - . _ ~ + / = only, and at most 3,800 characters.")
		return
	}
	setCookie(w, r, token, 0)
	http.Redirect(w, r, returnPage(r), http.StatusSeeOther)
}

// returnPage returns the URL to redirect to after signing in.
func returnPage(r *http.Request) string {
	if r.URL.Path != Root+"sign-in" && r.Method == http.MethodPost {
		// A form's action cannot be fetched with GET.
		return searchOf(r).link()
	}
	if r.URL.Path != Root+"sign-in" {
		return r.URL.RequestURI()
	}
	if page := r.PostFormValue("page"); strings.HasPrefix(page, Root) {
		return page
	}
	return Root
}

func (c *Console) signOut(w http.ResponseWriter, r *http.Request) {
	setCookie(w, r, "", -1)
	http.Redirect(w, r, Root, http.StatusSeeOther)
}

func setCookie(w http.ResponseWriter, r *http.Request, token string, maxAge int) {
	http.SetCookie(w, &http.Cookie{
		Name: cookie, Value: token, Path: Root, MaxAge: maxAge, HttpOnly: true, SameSite: http.SameSiteStrictMode,
		Secure: r.TLS != nil || r.Header.Get("X-Forwarded-Proto") == "https",
	})
}

func (c *Console) askForToken(w http.ResponseWriter, r *http.Request) {
	c.refuseToken(w, r, http.StatusOK, "")
}

// refuseToken shows the sign-in form, with the reason if a token was rejected.
func (c *Console) refuseToken(w http.ResponseWriter, r *http.Request, status int, why string) {
	c.render(w, r, status, "Sign in", h.Form(h.Class("card sign-in"), h.Method("post"), h.Action(Root+"sign-in"),
		h.H1(plain("Sign in")),
		h.P(h.Class("muted"), plain("This server asks who you are. Paste a token that it accepts; it stays in this browser until you close it.")),
		g.If(why != "", h.P(h.Class("error"), h.Role("alert"), h.ID("why"), plain(why))),
		h.Input(h.Type("hidden"), h.Name("page"), h.Value(returnPage(r))),
		h.Label(h.For("token"), plain("Token")),
		h.Input(h.ID("token"), h.Name("token"), h.Type("password"), h.AutoComplete("off"), h.Required(), h.AutoFocus(),
			g.If(why != "", g.Group{h.Aria("describedby", "why"), h.Aria("invalid", "true")})),
		h.Button(h.Class("primary"), plain("Sign in")),
	))
}
