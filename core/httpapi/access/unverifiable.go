package access

import "errors"

// ErrUnverifiable is status 503: the credential may be valid, but the server cannot check it now.
// The text of an error that wraps it is for the client.
var ErrUnverifiable = errors.New("the token cannot be verified now")

// retryUnverifiable is the Retry-After of ErrUnverifiable, in seconds.
const retryUnverifiable = "5"
