package bench

import (
	"crypto/rand"
	"encoding/base64"
	"fmt"
)

// This file imitates the appends of the SDK's chatHandler, from which the manual's prices are
// computed. edge/sdk/test/fixtures/chat-append.json describes them, and a test on each side
// compares its requests with that file.

// A chunk of chatHandler is a token with its number in the answer:
//
//	{"type":"text-delta","id":"0","delta":"ekjednnrn","seq":128}
const (
	chatSuffix = `","seq":100}`
	chatText   = 9 // characters of a token
)

// ChatShape returns the appends of chatHandler for a model that writes 30 tokens a second, when it
// gathers a number of tokens into each append.
func ChatShape(batch int) TokenShape {
	return TokenShape{Size: len(jsonPrefix) + chatText + len(chatSuffix), Batch: batch, Pace: 30 / batch, Chat: true}
}

// chatNames returns the name of a new answer and the id of its producer. Each answer has a user of
// its own, whose id is a UUID, and a chat whose id is as long as those of the AI SDK.
func chatNames() (stream, producer string) {
	var user, answer [16]byte
	var writer [8]byte
	for _, id := range [][]byte{user[:], answer[:], writer[:]} {
		_, _ = rand.Read(id)
	}
	return fmt.Sprintf("chats/%s/%s/answers/%x", formatUUID(user[:]), rand.Text()[:16], answer), base64.RawURLEncoding.EncodeToString(writer[:])
}

// numberChunk ends a token as chatHandler ends chunk n. Tokens have one size, so the numbers go
// round from 100 to 999.
func numberChunk(token []byte, n int) {
	copy(token[len(token)-len(chatSuffix):], chatSuffix)
	digits(token[len(token)-len("100}") : len(token)-len("}")]).set(uint64(100 + n%900))
}

// fetchFields returns the headers that fetch adds in Node.
func fetchFields() []field {
	return []field{
		{"Connection", "keep-alive"}, {"Accept", "*/*"}, {"Accept-Language", "*"}, {"Sec-Fetch-Mode", "cors"},
		{"User-Agent", "node"}, {"Accept-Encoding", "gzip, deflate"},
	}
}
