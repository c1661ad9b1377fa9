package contract

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"iter"
	"net/http"
	"os"
	"sync"

	goclient "ursula/core/client"
)

// goDriverArgument makes the test's program the driver of the Go client.
const goDriverArgument = "go-driver"

func runGoDriver() {
	for input := json.NewDecoder(os.Stdin); ; {
		var r request
		if input.Decode(&r) != nil {
			return
		}
		got, err := callGo(r)
		if err != nil {
			// Stream.Append documents which errors leave the outcome unknown.
			got.Error = &failure{Text: err.Error(), UnknownOutcome: true}
			if refused, ok := errors.AsType[*goclient.Error](err); ok {
				got.Error = &failure{Text: err.Error(), Status: refused.Status, Code: &refused.Code, UnknownOutcome: refused.Status >= 500}
			}
		}
		if json.NewEncoder(os.Stdout).Encode(got) != nil {
			return
		}
	}
}

func callGo(r request) (got result, err error) {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	o := goclient.Options{Token: r.Token, PageBytes: int64(r.Options.MaxBytes)}
	if r.Options.GiveUp {
		o.Retry.Attempts = 2
	}
	if r.Options.MaxConnections > 0 {
		o.HTTP = &http.Client{Transport: &http.Transport{MaxConnsPerHost: r.Options.MaxConnections}}
	}
	bucket, err := goclient.OpenBucket(r.Server, goclient.BuiltIn, o)
	if err != nil {
		return got, err
	}
	stream, err := bucket.Stream(r.Stream)
	if err != nil {
		return got, err
	}
	switch r.Call {
	case "create":
		_, _, err = stream.Create(ctx, goclient.CreateOptions{ContentType: cmp.Or(r.Options.ContentType, jsonType)})
	case "head":
		_, err = stream.Head(ctx)
	case "close":
		_, err = stream.Close(ctx)
	case "list":
		for entry, err := range bucket.Streams(ctx, r.Stream) {
			if err != nil {
				return got, err
			}
			got.Batches = append(got.Batches, []string{entry.Name})
		}
	case "read":
		return collect(stream.Pages(ctx, goclient.Start))
	case "read-record":
		return collect(stream.PagesFrom(ctx, uint64(r.Number)))
	case "last":
		return collect(func(yield func(goclient.Batch, error) bool) { yield(stream.Last(ctx, r.Number)) })
	case "delete":
		got.Existed, err = stream.DeleteIfExists(ctx)
	case "append-creating":
		producer := stream.CreatingProducer("p", 0, goclient.CreateOptions{})
		for _, message := range r.Messages {
			if _, err := producer.AppendJSON(ctx, message); err != nil {
				return got, err
			}
		}
	case "follow":
		return collect(stream.Tail(ctx, goclient.Start, goclient.Auto))
	case "append", "append-beside-readers":
		idle, _ := bucket.Stream(r.Idle)
		startReaders(ctx, idle, r.Options.Readers)
		producer := stream.Producer("p", 0, jsonType)
		for _, message := range r.Messages {
			if _, err := producer.Append(ctx, quote(message)); err != nil {
				return got, err
			}
		}
	}
	return got, err
}

// startReaders returns when so many live reads have had their first batch.
func startReaders(ctx context.Context, stream *goclient.Stream, count int) {
	var started sync.WaitGroup
	for range count {
		started.Add(1)
		go func() {
			done := sync.OnceFunc(started.Done)
			for range stream.Tail(ctx, goclient.Start, goclient.Auto) {
				done()
			}
		}()
	}
	started.Wait()
}

func collect(pages iter.Seq2[goclient.Batch, error]) (got result, err error) {
	for page, err := range pages {
		var messages []string
		if err == nil && len(page.Data) > 0 {
			err = json.Unmarshal(page.Data, &messages)
		}
		if err != nil {
			return got, err
		}
		got.Batches, got.Numbers = append(got.Batches, messages), append(got.Numbers, int(page.FirstRecord))
	}
	return got, nil
}
