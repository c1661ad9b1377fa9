package agent

import (
	"slices"
	"time"

	"ursula/integration/lib/wire"
	"ursula/integration/lib/writers"
)

// load is clients that write and read all the time.
type load struct{ finish func() }

// drive begins with a writer for each node.
func (s *site) drive() load {
	var nodes []*wire.Client
	for _, at := range s.at {
		nodes = append(nodes, wire.New("http://"+at.clients))
	}
	return load{writers.Start(s.t, 40*time.Millisecond, slices.Repeat([][]*wire.Client{nodes}, len(nodes))...).Finish}
}
