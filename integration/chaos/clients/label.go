package clients

import (
	"fmt"
	"strconv"
	"strings"
)

// label returns message n of a stream, for a self-checking client that never reuses the stream's
// name. Like a linear.Payload, it is unique to the stream and position. It is a JSON string without
// white space.
func label(stream string, n int) string { return fmt.Sprintf(`"%s#%d"`, stream, n) }

// labels returns the messages in the range [from, to).
func labels(stream string, from, to int) (all []string) {
	for n := from; n < to; n++ {
		all = append(all, label(stream, n))
	}
	return all
}

// array returns messages as the body of a JSON stream's append or read.
func array(messages []string) string { return "[" + strings.Join(messages, ",") + "]" }

func line(stream string, n int) []byte { return []byte(label(stream, n) + "\n") }

// numberOf is the inverse of line. ok is false for any other text.
func numberOf(stream, text string) (n int, ok bool) {
	_, digits, _ := strings.Cut(strings.TrimSuffix(text, "\"\n"), "#")
	n, err := strconv.Atoi(digits)
	return n, err == nil && n >= 0 && string(line(stream, n)) == text
}
