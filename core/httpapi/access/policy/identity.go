package policy

// Kind is a kind of credential.
type Kind string

// The kinds of credentials, as the key "credential" of a rule names them.
const (
	JWT       Kind = "jwt"   // a token of the identity provider
	FileToken Kind = "token" // a token of the token file
	SignedURL Kind = "url"
)

// Identity tells principals apart. Each kind of credential has subjects of its own: the identity
// provider's user "backend" is not the holder of the file token "backend".
type Identity struct {
	Kind    Kind
	Subject string
}

// Identity returns who p is. It is the zero value for nil, a client without a credential.
func (p *Principal) Identity() Identity {
	if p == nil {
		return Identity{}
	}
	return Identity{p.Kind, p.Subject}
}
