package observed

import "ursula/core/base/stats"

// Operation is a kind of call.
type Operation int

// The operations.
const (
	Get Operation = iota
	Stat
	Put
	Delete
	List
	operations
)

// String returns the operation's name in metrics and traces.
func (o Operation) String() string {
	return [operations]string{"get", "stat", "put", "delete", "list"}[o]
}

// Stats counts the calls that reached the store, by operation.
type Stats [operations]Calls

// Calls counts the calls of one operation.
type Calls struct {
	Count    stats.Counter
	Bytes    stats.Counter // object bytes transferred by the calls that did not fail
	Failures stats.Counter // calls that the store did not carry out
}

// Failures returns the number of failed calls of all operations.
func (s Stats) Failures() (n int64) {
	for _, calls := range s {
		n += int64(calls.Failures)
	}
	return n
}

// The list prices of S3 in dollars for each request (docs/operate/costs.md). Deletions are free.
const (
	writePrice = 5.0 / 1e6 // PUT, POST, LIST
	readPrice  = 0.4 / 1e6 // GET, HEAD
)

// Dollars returns what the calls cost at S3's list prices, if each took one request. Storage
// and traffic are not included.
func (s Stats) Dollars() float64 {
	return writePrice*float64(s[Put].Count+s[List].Count) + readPrice*float64(s[Get].Count+s[Stat].Count)
}

// Stats returns the counts so far.
func (s *Store) Stats() Stats { return stats.Snapshot(&s.count) }

func (c *Calls) add(size int, done bool) {
	c.Count.Add(1)
	if done {
		c.Bytes.Add(int64(size))
	} else {
		c.Failures.Add(1)
	}
}
