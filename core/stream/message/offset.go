package message

// stateHeaders returns the headers member of a State message: an object whose headers have a string
// as operation or as control.
func stateHeaders(message []byte) (headers Member, ok bool) {
	if headers, ok = Find(message, "headers"); !ok {
		return headers, false
	}
	object := message[headers.Value:headers.End]
	var operation, control bool
	for m := range Members(object) {
		switch {
		case m.Is(object, "operation"):
			operation = object[m.Value] == '"'
		case m.Is(object, "control"):
			control = object[m.Value] == '"'
		}
	}
	return headers, operation || control
}

// AppendWithOffset appends a message to dst. If it is a State message, its headers.offset is set to
// offset, which must need no escaping.
func AppendWithOffset(dst, message, offset []byte) []byte {
	headers, ok := stateHeaders(message)
	if !ok {
		return append(dst, message...)
	}
	from, to, name := headers.End-1, headers.End-1, `,"offset":`
	if own, ok := Find(message[headers.Value:headers.End], "offset"); ok {
		from, to, name = headers.Value+own.Value, headers.Value+own.End, ""
	}
	dst = append(append(append(dst, message[:from]...), name...), '"')
	return append(append(append(dst, offset...), '"'), message[to:]...)
}

// AppendWithoutOffset appends a message to dst. If it is a State message, its headers.offset is
// left out, and returned as JSON. The offset is nil if there is none.
func AppendWithoutOffset(dst, message []byte) (_, offset []byte) {
	headers, ok := stateHeaders(message)
	if !ok {
		return append(dst, message...), nil
	}
	object := message[headers.Value:headers.End]
	dst = append(dst, message[:headers.Value]...)
	separator := byte('{')
	for m := range Members(object) {
		if m.Is(object, "offset") {
			offset = object[m.Value:m.End]
		} else {
			dst, separator = append(append(dst, separator), object[m.Start:m.End]...), ','
		}
	}
	return append(dst, message[headers.End-1:]...), offset
}

// MaxGrowth bounds the factor by which AppendWithOffset lengthens a message, with an offset of this
// server.
const MaxGrowth = 3
