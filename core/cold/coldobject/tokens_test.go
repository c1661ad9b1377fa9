package coldobject_test

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"ursula/core/cold/coldobject"
	"ursula/core/stream"
)

// tokenFormat is how a product wraps the tokens of a model's response in JSON messages.
type tokenFormat struct {
	name    string
	message func(r *response, token string) string // token is quoted
}

type response struct {
	id      string
	created int
	random  *rand.Rand
}

func (r *response) letters(n int) string {
	const alphabet = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789"
	b := make([]byte, n)
	for i := range b {
		b[i] = alphabet[r.random.IntN(len(alphabet))]
	}
	return string(b)
}

func (r *response) chunk(token, more string) string {
	return fmt.Sprintf(`{"id":"chatcmpl-%s","object":"chat.completion.chunk","created":%d,"model":"gpt-4o-2024-08-06",`+
		`"system_fingerprint":"fp_cbf1785567","choices":[{"index":0,"delta":{"content":%s},"logprobs":null,"finish_reason":null}]%s}`,
		r.id, r.created, token, more)
}

func tokenFormats() []tokenFormat {
	return []tokenFormat{
		{"ChatCompletion", func(r *response, token string) string { return r.chunk(token, "") }},
		{"ChatCompletionPadded", func(r *response, token string) string {
			// Random padding hides the token's length.
			return r.chunk(token, `,"obfuscation":"`+r.letters((64-len(token))%16)+`"`)
		}},
		{"ContentBlockDelta", func(_ *response, token string) string {
			return `{"type":"content_block_delta","index":0,"delta":{"type":"text_delta","text":` + token + `}}`
		}},
		{"TextDelta", func(_ *response, token string) string { return `{"type":"text-delta","id":"0","delta":` + token + `}` }},
		{"Bare", func(_ *response, token string) string { return `{"t":` + token + `}` }},
	}
}

// tokens returns the manual in pieces like a model's tokens: about four bytes each.
func tokens(t tester) (all []string) {
	files, _ := filepath.Glob("../../../docs/*/*.md")
	pattern := regexp.MustCompile(` ?(\pL{1,7}|\d{1,3}|[^\s\pL\d]{1,3})|\s{1,4}`)
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		all = append(all, pattern.FindAllString(string(text), -1)...)
	}
	if len(all) < 20_000 { // no text may repeat within a block
		t.Fatal("the manual has too few tokens:", len(all))
	}
	return all
}

// tokenRanges returns about size bytes of streams with one response each, of 100 to 900 tokens.
func tokenRanges(format tokenFormat, tokens []string, size int) (ranges []coldobject.Range) {
	random, next := rand.New(rand.NewPCG(1, 2)), 0
	for size > 0 {
		r := response{created: 1_790_000_000 + random.IntN(300), random: random}
		r.id = r.letters(29)
		var data strings.Builder
		for range 100 + random.IntN(800) {
			quoted, _ := json.Marshal(tokens[next%len(tokens)])
			data.WriteString(format.message(&r, string(quoted)) + "\n")
			next++
		}
		one := text(stream.Name("v1/chats/"+r.letters(21)), uint64(len(ranges)), 0, data.String())
		one.Ends = stream.AppendMessageEnds(nil, 0, one.Parts[0])
		ranges, size = append(ranges, one), size-data.Len()
	}
	return ranges
}

func dataOf(ranges []coldobject.Range) (n int64) {
	for _, r := range ranges {
		n += int64(r.To - r.From)
	}
	return n
}

func TestTokenStreamsTakeAQuarter(t *testing.T) {
	tokens := tokens(t)
	for _, format := range tokenFormats() {
		ranges := tokenRanges(format, tokens, 512<<10)
		if s, _ := compress(t, id, ranges); s.Size > dataOf(ranges)/4 {
			t.Errorf("%s: %d bytes are stored in %d", format.name, dataOf(ranges), s.Size)
		}
	}
}

func TestDataWithoutRepetitionsShrinks(t *testing.T) {
	r := response{random: rand.New(rand.NewPCG(3, 4))}
	ranges := []coldobject.Range{text("v1/a", 1, 0, r.letters(256<<10))}
	if s, _ := compress(t, id, ranges); s.Size > dataOf(ranges)*4/5 {
		t.Errorf("%d random letters are stored in %d bytes", dataOf(ranges), s.Size)
	}
}
