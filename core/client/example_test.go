package client_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"net/http/httptest"
	"net/url"
	"time"

	"ursula/core/client"
	"ursula/core/client/clienttest"
)

// This example creates a stream, appends two messages exactly once, and reads them.
func Example() {
	server := httptest.NewServer(clienttest.Handler()) // in place of http://127.0.0.1:4437
	defer server.Close()
	ctx := context.Background()

	stream, err := client.Open(server.URL+"/v1/stream/steps", client.Options{})
	if err != nil {
		log.Fatal(err)
	}
	_, _, err = stream.Create(ctx, client.CreateOptions{ContentType: "application/json"})
	if err != nil {
		log.Fatal(err)
	}

	producer := stream.Producer("planner", 0, "application/json")
	for _, message := range []string{`{"step":1}`, `{"step":2}`} {
		if _, err := producer.Append(ctx, []byte(message)); err != nil {
			log.Fatal(err)
		}
	}

	for page, err := range stream.Pages(ctx, client.Start) {
		if err != nil {
			log.Fatal(err)
		}
		messages, err := client.Messages(page.Data)
		if err != nil {
			log.Fatal(err)
		}
		for _, message := range messages {
			fmt.Println(string(message))
		}
	}
	// Output:
	// {"step":1}
	// {"step":2}
}

// A reader gets the existing data and each later append, until the stream is closed.
func ExampleStream_Tail() {
	server := httptest.NewServer(clienttest.Handler())
	defer server.Close()
	ctx := context.Background()

	stream, err := client.Open(server.URL+"/v1/stream/answer", client.Options{})
	if err != nil {
		log.Fatal(err)
	}
	_, _, err = stream.Create(ctx, client.CreateOptions{ContentType: "text/plain"})
	if err != nil {
		log.Fatal(err)
	}

	go func() {
		producer := stream.Producer("model", 0, "text/plain")
		for _, token := range []string{"One", " token", " at", " a", " time."} {
			if _, err := producer.Append(ctx, []byte(token)); err != nil {
				log.Fatal(err)
			}
		}
		if _, err := stream.Close(ctx); err != nil {
			log.Fatal(err)
		}
	}()

	for batch, err := range stream.Tail(ctx, client.Start, client.Auto) {
		if err != nil {
			log.Fatal(err)
		}
		fmt.Print(string(batch.Data))
	}
	// Output: One token at a time.
}

// A reader that saves the offset after each page can continue there, also in another process.
func ExampleStream_Pages() {
	server := httptest.NewServer(clienttest.Handler())
	defer server.Close()
	ctx := context.Background()

	stream, err := client.Open(server.URL+"/v1/stream/log", client.Options{})
	if err != nil {
		log.Fatal(err)
	}
	_, _, err = stream.Create(ctx, client.CreateOptions{ContentType: "text/plain"})
	if err != nil {
		log.Fatal(err)
	}

	producer, saved := stream.Producer("logger", 0, "text/plain"), client.Start
	for _, line := range []string{"started\n", "stopped\n"} {
		if _, err := producer.Append(ctx, []byte(line)); err != nil {
			log.Fatal(err)
		}
		for page, err := range stream.Pages(ctx, saved) {
			if err != nil {
				log.Fatal(err)
			}
			fmt.Printf("new: %q\n", page.Data)
			saved = page.Next
		}
	}
	// Output:
	// new: "started\n"
	// new: "stopped\n"
}

// Refusals match the package's errors with errors.Is.
func ExampleProducer_Append_closed() {
	server := httptest.NewServer(clienttest.Handler())
	defer server.Close()
	ctx := context.Background()

	stream, err := client.Open(server.URL+"/v1/stream/job", client.Options{})
	if err != nil {
		log.Fatal(err)
	}
	_, _, err = stream.Create(ctx, client.CreateOptions{ContentType: "text/plain", Closed: true})
	if err != nil {
		log.Fatal(err)
	}

	_, err = stream.Producer("worker", 0, "text/plain").Append(ctx, []byte("too late"))
	if errors.Is(err, client.ErrClosed) {
		fmt.Println("the job has ended, and nothing was stored")
	}
	// Output: the job has ended, and nothing was stored
}

// Streams lists the names with a prefix, over as many requests as that takes.
func ExampleBucket_Streams() {
	server := httptest.NewServer(clienttest.Handler())
	defer server.Close()
	ctx := context.Background()

	bucket, err := client.OpenBucket(server.URL, client.BuiltIn, client.Options{})
	if err != nil {
		log.Fatal(err)
	}
	for _, name := range []string{"chats/ann", "chats/bob", "jobs/1"} {
		stream, err := bucket.Stream(name)
		if err != nil {
			log.Fatal(err)
		}
		if _, _, err := stream.Create(ctx, client.CreateOptions{}); err != nil {
			log.Fatal(err)
		}
	}

	for listed, err := range bucket.Streams(ctx, "chats/") {
		if err != nil {
			log.Fatal(err)
		}
		fmt.Println(listed.Name)
	}
	// Output:
	// chats/ann
	// chats/bob
}

// A backend lets a page read one stream for ten minutes. Signing sends no request.
func ExampleSignURL() {
	secret := []byte("a line of the server's --url-key file")
	signed, err := client.SignURL("https://streams.example.com", secret, client.Permission{
		Name: "chats/ann",
		May:  []string{"read"},
		For:  10 * time.Minute,
	})
	if err != nil {
		log.Fatal(err)
	}

	parsed, err := url.Parse(signed)
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(parsed.Path, parsed.Query().Has("token"))
	// Output: /v1/stream/chats/ann true
}
