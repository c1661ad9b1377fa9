package proxies

import (
	"net/http"
	"strings"
)

// forwarded holds the values that proxies report about a request. Fields that they did not report
// are empty.
type forwarded struct {
	// addresses holds the client's address, followed by those of the proxies that relayed the
	// request.
	addresses []string
	scheme    string
	host      string
}

// parseForwarded reads the headers. Forwarded is used only if no X-Forwarded header is present: a
// proxy that sets X-Forwarded headers may pass on a Forwarded header that the client has forged.
func parseForwarded(head http.Header) forwarded {
	f := forwarded{
		addresses: list(head["X-Forwarded-For"]),
		scheme:    strings.ToLower(last(head["X-Forwarded-Proto"])),
		host:      last(head["X-Forwarded-Host"]),
	}
	if len(f.addresses) > 0 || f.scheme != "" || f.host != "" {
		return f
	}
	for _, element := range list(head["Forwarded"]) {
		f.add(element)
	}
	return f
}

// add reads one element of Forwarded, such as `for="[2001:db8::1]:47011";proto=https`.
func (f *forwarded) add(element string) {
	for pair := range strings.SplitSeq(element, ";") {
		name, value, _ := strings.Cut(pair, "=")
		value = strings.Trim(value, ` "`)
		switch strings.ToLower(strings.TrimSpace(name)) {
		case "for":
			if !strings.Contains(value, "]:") {
				value = strings.Trim(value, "[]")
			}
			f.addresses = append(f.addresses, value)
		case "proto":
			f.scheme = strings.ToLower(value)
		case "host":
			f.host = value
		}
	}
}

// list splits the lines of a comma-separated header into their elements.
func list(lines []string) (elements []string) {
	for _, line := range lines {
		for element := range strings.SplitSeq(line, ",") {
			elements = append(elements, strings.TrimSpace(element))
		}
	}
	return elements
}

func last(lines []string) string {
	elements := list(lines)
	if len(elements) == 0 {
		return ""
	}
	return elements[len(elements)-1]
}
