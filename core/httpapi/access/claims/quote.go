package claims

import (
	"strconv"
	"strings"
)

// Limits of what Quote shows.
const (
	maxQuotedBytes  = 200
	maxQuotedValues = 4
)

// Quote shows values that a client or an issuer has chosen in a message. The result is short and
// printable ASCII. Without values it is "missing".
func Quote(values ...string) string {
	if len(values) == 0 {
		return "missing"
	}
	var quoted []string
	for i, value := range values {
		if i == maxQuotedValues {
			quoted = append(quoted, "...")
			break
		}
		if len(value) > maxQuotedBytes {
			value = value[:maxQuotedBytes] + "..."
		}
		quoted = append(quoted, strconv.QuoteToASCII(value))
	}
	return strings.Join(quoted, ", ")
}
