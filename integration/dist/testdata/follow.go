// Command follow follows the stream at a URL, and appends each digit after the one before has
// arrived.
package main

import (
	"context"
	"log"
	"os"
	"strconv"

	"ursula/core/client"
)

func main() {
	ctx := context.Background()
	stream, err := client.Open(os.Args[1], client.Options{})
	check(err)
	_, _, err = stream.Create(ctx, client.CreateOptions{ContentType: "text/plain"})
	check(err)
	producer := stream.Producer("follow", 0, "text/plain")
	_, err = producer.Append(ctx, []byte("1"))
	check(err)

	var received string
	for page, err := range stream.Tail(ctx, client.Start, client.SSE) {
		check(err)
		received += string(page.Data)
		if len(received) >= 3 {
			break
		}
		if len(page.Data) > 0 {
			_, err = producer.Append(ctx, []byte(strconv.Itoa(len(received)+1)))
			check(err)
		}
	}
	if received != "123" {
		log.Fatalf("received %q", received)
	}
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
