package wake

import "strings"

// Limits of an Attempt.
const (
	MaxError = 256       // bytes
	MaxRetry = 3_600_000 // milliseconds
)

// Attempt is what workers have recorded about the work at a link's cursor. The zero value means
// none. The server acts only on RetryAt, and on whether there is one; the meaning of the rest is up
// to the workers.
type Attempt struct {
	Count   uint32
	Crashes uint32
	Running bool
	RetryAt int64 // Unix milliseconds, or 0
	Error   string
}

// RetryIn returns the milliseconds until the work may be tried again.
func (a Attempt) RetryIn(now int64) int64 { return max(bound(a.RetryAt, now, MaxRetry)-now, 0) }

// CutError returns the whole characters in the first MaxError bytes of a text.
func CutError(text string) string {
	if len(text) <= MaxError {
		return text
	}
	return strings.ToValidUTF8(strings.Clone(text[:MaxError]), "")
}
