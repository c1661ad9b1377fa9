package httpapi

import "strings"

// matches reports whether the lines of an If-None-Match header list the entity tag or "*".
// The comparison is weak (RFC 9110, 13.1.2). In a malformed list the tags before the
// mistake count.
func matches(lines []string, tag string) bool {
	for _, line := range lines {
		if matchesLine(line, tag) {
			return true
		}
	}
	return false
}

func matchesLine(line, tag string) bool {
	for {
		line = strings.TrimLeft(line, " \t,")
		if strings.HasPrefix(line, "*") {
			return strings.Trim(line, "* \t") == ""
		}
		line = strings.TrimPrefix(line, "W/")
		candidate, rest, ok := cutTag(line)
		switch {
		case !ok:
			return false
		case candidate == tag:
			return true
		}
		line = rest
	}
}

// cutTag cuts a quoted tag off the front of a list.
func cutTag(list string) (tag, rest string, ok bool) {
	if !strings.HasPrefix(list, `"`) {
		return "", "", false
	}
	end := strings.IndexByte(list[1:], '"')
	if end < 0 {
		return "", "", false
	}
	return list[:end+2], list[end+2:], true
}
