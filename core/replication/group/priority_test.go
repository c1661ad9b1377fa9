package group_test

import (
	"errors"
	"testing"
	"testing/synctest"

	"ursula/core/replication/group"
	"ursula/core/stream"
)

type ignoredReply struct{}

func (ignoredReply) Done() {}
func (ignoredReply) Send() {}

func TestAppendsLeaveRoomForTheClustersCommands(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		open := make(chan struct{})
		b := group.NewBatcher(func([]byte) ([]stream.Result, error) {
			<-open
			return nil, group.ErrShutdown
		})
		defer b.Close()
		defer close(open)
		begin := func(op stream.Op) error {
			return b.Begin([]*group.Proposal{{Context: t.Context(), Command: &stream.Command{Op: op}}}, ignoredReply{})
		}
		for range 2 { // again after the first entry has left the queue
			for begin(stream.OpAppend) == nil {
			}
			synctest.Wait()
		}
		if err := begin(stream.OpTouch); !errors.Is(err, group.ErrOverloaded) {
			t.Errorf("a reader's renewal: %v", err)
		}
		if err := begin(stream.OpSweep); err != nil {
			t.Errorf("a sweep: %v", err)
		}
	})
}
