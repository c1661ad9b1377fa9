package stream

// identityCommands leave a stream with a given identity, and one that stores an identity because of its predecessor.
func identityCommands() []Command {
	create := Command{Op: OpCreate, Name: "v1/again", Now: 1000, Expiry: Forever()}
	return []Command{
		{Op: OpUpgrade, At: IdentityLevel},
		{Op: OpCreate, Name: "v1/given", Now: 1000, Expiry: Forever(), Identity: "doc-1"},
		{Op: OpAppend, Name: "v1/given", Now: 1000, ContentType: DefaultContentType, Data: []byte("a"), Identity: "doc-1"},
		create,
		{Op: OpDelete, Name: "v1/again", Now: 1000, Identity: deriveIdentity("v1/again", 1000, 0)},
		create,
	}
}
