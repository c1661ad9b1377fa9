package bootstrap

import (
	"context"
	"errors"
	"fmt"

	"ursula/core/base/rpc"

	"ursula/control/membership"
	"ursula/core/base/ask"
)

// ask says hello to all peers at once and returns the answers.
func (b *Bootstrap) ask(ctx context.Context) map[string]membership.Hello {
	self := b.Directory.Describe()
	if self.Cluster != "" {
		return nil // nothing is left to decide
	}
	return ask.All(ctx, answerTimeout, b.others(self.Node), func(ctx context.Context, peer string) (membership.Hello, error) {
		answer, err := b.hello().Exchange(ctx, b.Peers, peer, rpc.Hello)
		if err != nil {
			b.Log.Debug("cluster: no answer to hello", "peer", peer, "error", err)
		}
		return answer, err
	})
}

// others are the ids of the listed peers without this node.
func (b *Bootstrap) others(self string) (ids []string) {
	for _, p := range b.Listed {
		if p.ID != self {
			ids = append(ids, p.ID)
		}
	}
	return ids
}

// join asks peers, one after the other, to note this data directory in the member list.
func (b *Bootstrap) join(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, answerTimeout)
	defer cancel()
	var errs []error
	for _, peer := range b.others(b.Directory.Describe().Node) {
		answer, err := b.hello().Exchange(ctx, b.Peers, peer, rpc.Join)
		if err == nil && answer.List != nil {
			return b.learn(answer)
		}
		errs = append(errs, err)
	}
	return fmt.Errorf("no member accepted the request: %w", errors.Join(errs...))
}

// Answer answers a peer's hello with that of this node.
func (b *Bootstrap) Answer(hello []byte) ([]byte, error) {
	from, err := membership.DecodeHello(hello)
	if err != nil {
		return nil, err
	}
	answer := b.hello()
	if answer.Known == from.Known {
		answer.Placement = nil
	}
	return answer.Encode()
}

// Update changes the member list of the cluster.
type Update func(ctx context.Context, change func(membership.List) (membership.List, error)) error

// AnswerJoin notes the data directory of a node in the member list, which must expect it.
func (b *Bootstrap) AnswerJoin(ctx context.Context, hello []byte, update Update) ([]byte, error) {
	joining, err := membership.DecodeHello(hello)
	if err != nil {
		return nil, err
	}
	err = update(ctx, func(l membership.List) (membership.List, error) {
		return l.Join(membership.Peer{ID: joining.Node, Address: joining.Address}, joining.Disk, joining.Traits)
	})
	if err != nil {
		return nil, err
	}
	return b.hello().Encode()
}
