// Command age fills an empty S3 store as a cluster with one group would have in days of finished
// streams. `ursula ctl restore` turns that store into a node. It is a program of
// integration/bench/year.sh.
//
//	age ENDPOINT BUCKET PREFIX STREAMS
//
// It prints a sample of the streams, one on each line: the path, and the SHA-256 of the content.
// The whole group is in memory, which takes about 1 kB for each stream.
package main

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"runtime/debug"
	"strconv"

	"ursula/core/cold/manifest"
	"ursula/core/stream/slot"
	"ursula/infra/aws/s3"
)

func main() {
	if err := run(context.Background(), os.Args[1:]); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func run(ctx context.Context, args []string) error {
	if len(args) != 4 {
		return errors.New("usage: age ENDPOINT BUCKET PREFIX STREAMS")
	}
	streams, err := strconv.Atoi(args[3])
	if err != nil || streams < 1 {
		return fmt.Errorf("%q is not a positive number of streams", args[3])
	}
	// Nearly all memory stays in use, so collections are worthwhile only near the limit.
	debug.SetGCPercent(-1)
	debug.SetMemoryLimit(256<<20 + 1000*int64(streams))
	store, err := s3.Open(ctx, s3.Options{Endpoint: args[0], Bucket: args[1], Prefix: args[2], PathStyle: true})
	if err != nil {
		return err
	}
	defer store.Close()
	identity := manifest.StoreIdentity{Store: rand.Text(), Epoch: 1, Groups: 1, Slots: int(slot.Count(1)), Compress: true}
	if err := manifest.Claim(ctx, store, identity); err != nil {
		return err
	}
	g := newGroup(store)
	if err := g.live(ctx, streams, os.Stdout); err != nil {
		return err
	}
	return g.checkpoint(ctx, manifest.NewWriter(store, identity, 0))
}
