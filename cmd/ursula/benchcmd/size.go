package benchcmd

import (
	"fmt"
	"strconv"

	"ursula/core/base/quantity"
)

// size is the flag value of a number of bytes in an int.
type size int

// sizeFlag sets *p to initial and returns a flag value that writes to p.
func sizeFlag(p *int, initial int) *size {
	*p = initial
	return (*size)(p)
}

func (s *size) Set(text string) error {
	n, err := strconv.ParseInt(text, 0, 64) // these flags have always accepted Go's integer literals
	if err != nil {
		n, err = quantity.ParseSize(text)
	}
	if err != nil {
		return err
	}
	if int64(int(n)) != n {
		return fmt.Errorf("%q is too large for this platform", text)
	}
	*s = size(n)
	return nil
}

func (s *size) String() string { return quantity.FormatSize(int64(*s)) }

func (*size) Type() string { return "size" }
