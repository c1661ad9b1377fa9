package linear

import (
	"bytes"
	"errors"
	"fmt"
	"strconv"
)

// An append consists of cells "cccc.ssssssss.zzzzz+": its token, and the number of its bytes from
// this cell on. The first cell ends with "|" instead, and a line feed cuts the last one short.
const (
	cellLength = 20
	countAt    = 14 // where zzzzz begins
)

// MinSize and MaxSize bound the bytes of one append.
const (
	MinSize = cellLength + 1
	MaxSize = 99_999
)

// ErrTorn says that content is not a sequence of whole appends.
var ErrTorn = errors.New("an append is not whole")

// Payload returns the bytes of an append. Each cell encodes the token and its own position, so
// bytes from another append or position never match. The history maps the token to its stream,
// incarnation and position.
func Payload(token Token, size int) []byte {
	size = min(max(size, MinSize), MaxSize)
	data := fmt.Appendf(make([]byte, 0, size+cellLength), "%04d.%08d.%05d|", token.Client, token.Seq, size)
	for len(data) < size {
		n := size - len(data)
		data = append(data, data[:countAt]...)
		data = append(data, digit(n/10_000), digit(n/1000), digit(n/100), digit(n/10), digit(n), '+')
	}
	return append(data[:size-1], '\n')
}

func digit(n int) byte { return '0' + byte(n%10) }

// Location is an append within a stream, and the position after it.
type Location struct {
	Token Token
	End   int64
}

// Parse returns the tokens of the appends in content. With ErrTorn it returns those before the
// damage.
func Parse(content []byte) ([]Token, error) {
	places, err := locate(content)
	tokens := make([]Token, len(places))
	for i, p := range places {
		tokens[i] = p.Token
	}
	return tokens, err
}

// locate is Excerpt for a whole stream.
func locate(content []byte) ([]Location, error) {
	places, err := Excerpt(0, content)
	if n := len(places); n > 0 && places[n-1].End > int64(len(content)) {
		places = places[:n-1]
	}
	if n := len(places); err == nil && len(content) > 0 && (n == 0 || places[n-1].End < int64(len(content))) {
		err = fmt.Errorf("at the end, after %d appends: %w", n, ErrTorn)
	}
	return places, err
}

// Excerpt returns the appends in a part of a stream. The part begins with an append, at the
// position from, and may end inside one. With ErrTorn it returns those before the damage.
func Excerpt(from int64, part []byte) (places []Location, _ error) {
	for len(part) >= cellLength {
		number := func(from, to int) int {
			n, _ := strconv.Atoi(string(part[from:to])) // the comparison below fails after an error
			return max(n, 0)
		}
		token := Token{number(0, 4), number(5, countAt-1)}
		want := Payload(token, number(countAt, cellLength-1))
		n := min(len(want), len(part))
		if !bytes.Equal(part[:n], want[:n]) {
			at := common(string(part[:n]), string(want))
			return places, fmt.Errorf("at byte %d, %.40q in place of %.40q: %w", from+int64(at), part[at:], want[at:], ErrTorn)
		}
		from, part = from+int64(len(want)), part[n:]
		places = append(places, Location{token, from})
	}
	return places, nil
}
