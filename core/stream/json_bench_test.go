package stream

import (
	"bytes"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"strings"
	"testing"
	"unicode/utf8"
)

// BenchmarkFrameJSON compares FrameJSON with the same work done by package jsontext.
func BenchmarkFrameJSON(b *testing.B) {
	token := `{"type":"text-delta","id":"0","delta":"hello"}`
	message := `{"user":"someone","text":"` + strings.Repeat("hello, ", 30) + `","n":12345}`
	document := "{\n" + strings.Repeat(`  "row": {"name": "Zoë", "tags": ["a", "b\n"], "at": [1.5, 20], "ok": true},`+"\n", 10_000) + `  "end": null}`
	for _, body := range []struct{ name, text string }{
		{"token", token},
		{"message", message},
		{"array", "[" + strings.Repeat(message+",", 99) + message + "]"},
		{"document", document},
	} {
		text := []byte(body.text)
		want, err := FrameJSON(nil, text, false)
		if err != nil {
			b.Fatal(err)
		}
		run := func(name string, frame func(dst, body []byte) ([]byte, error)) {
			b.Run(body.name+"/"+name, func(b *testing.B) {
				b.SetBytes(int64(len(text)))
				b.ReportAllocs()
				var dst []byte
				for b.Loop() {
					dst, err = frame(dst[:0], text)
				}
				if err != nil || !bytes.Equal(dst, want) {
					b.Fatalf("stored %.100q: %v", dst, err)
				}
			})
		}
		run("ours", func(dst, body []byte) ([]byte, error) { return FrameJSON(dst, body, false) })
		run("jsontext", newJSONTextFramer().frame)
	}
}

// jsonTextFramer frames valid bodies with package jsontext. It omits the depth limit, and the check
// for text after an array, so its times are a lower bound.
type jsonTextFramer struct {
	options jsontext.Options
	body    bytes.Buffer
	decoder jsontext.Decoder
}

func newJSONTextFramer() *jsonTextFramer {
	// Lone surrogate escapes need AllowInvalidUTF8, which is why frame checks the encoding itself.
	return &jsonTextFramer{options: json.JoinOptions(
		jsontext.AllowDuplicateNames(true), jsontext.AllowInvalidUTF8(true), jsontext.PreserveRawStrings(true),
	)}
}

func (f *jsonTextFramer) frame(dst, body []byte) ([]byte, error) {
	if !utf8.Valid(body) {
		return dst, ErrJSON
	}
	if jsontext.Value(body).Kind() != '[' {
		return f.appendMessage(dst, body)
	}
	f.body = *bytes.NewBuffer(body)
	f.decoder.Reset(&f.body, f.options)
	_, err := f.decoder.ReadToken()
	for err == nil && f.decoder.PeekKind() != ']' {
		var message jsontext.Value
		if message, err = f.decoder.ReadValue(); err == nil {
			dst, err = f.appendMessage(dst, message)
		}
	}
	return dst, err
}

func (f *jsonTextFramer) appendMessage(dst, message []byte) ([]byte, error) {
	dst, err := jsontext.AppendFormat(dst, message, f.options)
	return append(dst, messageEnd...), err
}
