package wire_test

import (
	"bytes"
	"encoding/hex"
	"flag"
	"fmt"
	"io"
	"os"
	"strings"
	"testing"

	"ursula/infra/rpc/transport/wire"
)

var rewrite = flag.Bool("rewrite", false, "write testdata anew; read the difference before you commit it")

// TestBytesOfVersionTwo pins the bytes for other builds of version 2.
func TestBytesOfVersionTwo(t *testing.T) {
	var lines strings.Builder
	line := func(name string, b []byte) { fmt.Fprintf(&lines, "%-28s %s\n", name, hex.EncodeToString(b)) }
	line("Frame", frame(wire.Header{Kind: wire.Call.Answer(), Flags: wire.More, Channel: 0x01020304, ID: 5}, "body"))
	var b bytes.Buffer
	_, _ = hello().WriteTo(&b)
	line("Hello", b.Bytes())
	b.Reset()
	_, _ = reply().WriteTo(&b)
	line("Reply", b.Bytes())
	compare(t, "testdata/version2.golden", &lines)
}

// TestBytesOfVersionThree reads blocks that release 0.9 wrote. The last has every kind of sequence.
// This build may choose other copies, which the format leaves to the sender.
func TestBytesOfVersionThree(t *testing.T) {
	text, err := os.ReadFile("testdata/version3.golden")
	if err != nil {
		t.Fatal(err)
	}
	var blocks strings.Builder
	for line := range strings.Lines(string(text)) {
		blocks.WriteString(strings.TrimSpace(line[strings.LastIndex(line, " "):]))
	}
	got, err := io.ReadAll(wire.NewBlockReader(hex.NewDecoder(strings.NewReader(blocks.String())), wire.WithBlocks))
	const want = "stream one, number 1, and a text that is long" + "secret" + "stream one, number 2, and a text that is long: aaaaaaaa."
	if err != nil || string(got) != want {
		t.Errorf("read %q, %v", got, err)
	}
}

// TestBytesOfVersionFour pins the distances of version 4: one in two bytes, and one in three.
func TestBytesOfVersionFour(t *testing.T) {
	var lines strings.Builder
	l := newLink(wire.WithLongHistory)
	line := func(name, content string) {
		l.cost([]byte(content))
		fmt.Fprintf(&lines, "%-28s %x\n", name, l.sent.Next(l.sent.Len()))
	}
	line("Packed", "stream one, number 1, and a text that is long")
	line("Packed with near copies", "stream one, number 2, and a text that is long: aaaaaaaaaaaa.")
	for range 5 {
		line("Zeros", string(make([]byte, wire.MaxPacked)))
	}
	line("Packed with far copies", "stream one, number 3, and a text that is long")
	compare(t, "testdata/version4.golden", &lines)
}

func compare(t *testing.T, path string, lines *strings.Builder) {
	t.Helper()
	if *rewrite {
		if err := os.WriteFile(path, []byte(lines.String()), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	want, err := os.ReadFile(path)
	if err != nil || lines.String() != string(want) {
		t.Errorf("%s: %v\ngot\n%s\nwant\n%s", path, err, lines.String(), want)
	}
}
