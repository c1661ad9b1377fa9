package observed

import "sync/atomic"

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
	Count    int64
	Bytes    int64 // object bytes transferred by the calls that did not fail
	Failures int64 // calls that the store did not carry out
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
func (s *Store) Stats() (all Stats) {
	for op := range all {
		c := &s.count[op]
		all[op] = Calls{Count: c.count.Load(), Bytes: c.bytes.Load(), Failures: c.failures.Load()}
	}
	return all
}

type counters struct{ count, bytes, failures atomic.Int64 }

func (c *counters) add(size int, done bool) {
	c.count.Add(1)
	if done {
		c.bytes.Add(int64(size))
	} else {
		c.failures.Add(1)
	}
}
