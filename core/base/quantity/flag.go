package quantity

import "time"

// Duration is a time.Duration that implements flag.Value and pflag.Value.
type Duration time.Duration

// DurationFlag sets *p to initial and returns a flag value that writes to p.
func DurationFlag(p *time.Duration, initial time.Duration) *Duration {
	*p = initial
	return (*Duration)(p)
}

// Set parses s with ParseDuration. An error leaves d unchanged.
func (d *Duration) Set(s string) error {
	v, err := ParseDuration(s)
	if err == nil {
		*d = Duration(v)
	}
	return err
}

func (d *Duration) String() string {
	if *d == 0 {
		return "0" // help omits a default that is spelled like this
	}
	return FormatDuration(time.Duration(*d))
}

// Type names the value in help texts.
func (*Duration) Type() string { return "duration" }

// Size is a number of bytes that implements flag.Value and pflag.Value.
type Size int64

// Set parses s with ParseSize. An error leaves n unchanged.
func (n *Size) Set(s string) error {
	v, err := ParseSize(s)
	if err == nil {
		*n = Size(v)
	}
	return err
}

func (n *Size) String() string { return FormatSize(int64(*n)) }

// Type names the value in help texts.
func (*Size) Type() string { return "size" }
