// Command ursula-lambda answers reads of streams as an AWS Lambda function, from the bucket that has
// the cold objects of a cluster. It passes all other requests on to edges or nodes.
//
// Settings are the environment variables of `ursula serve`; docs/lambda.md says which ones count.
package main

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"runtime/debug"

	"github.com/aws/aws-lambda-go/lambda"

	"ursula/cmd/ursula/config"
)

// memory is what the Go runtime tries to stay below, in bytes. The smallest function has 128 MB.
const memory = 56 << 20

func main() {
	debug.SetMemoryLimit(memory)
	handle, err := open(context.Background())
	if err != nil {
		fmt.Fprintln(os.Stderr, "ursula-lambda:", err)
		os.Exit(1)
	}
	lambda.Start(handle)
}

// open returns what answers events.
func open(ctx context.Context) (func(context.Context, json.RawMessage) (any, error), error) {
	loaded, err := config.LoadForLambda()
	c, log := loaded.Config, loaded.Report(os.Stderr)
	if err != nil {
		return nil, err
	}
	archive, err := openArchive(ctx, c) // at the same time as the files
	if err != nil {
		return nil, err
	}
	f, err := openFiles(ctx, &c, log)
	if err != nil {
		return nil, err
	}
	f.policy.Follow(ctx, nil)
	return f.before(newHandler(c, f.policy.Guard, archive, log).Handle), nil
}
