package client

import (
	"bufio"
	"fmt"
	"os/exec"
	"strings"
	"testing"

	"ursula/integration/lib/deployment"
	"ursula/integration/lib/harness"
	"ursula/integration/lib/wire"
)

// TestProgramsGetCompressedEventsAtOnce appends each message only after the program has printed the
// one before. Then the edge dies, and leaves the body without gzip's trailer. The program must take
// that for a normal end, as without gzip.
func TestProgramsGetCompressedEventsAtOnce(t *testing.T) {
	harness.Parallel(t)
	server := deployment.Edges(t, 1, "--sse-rotate", "1h", "--compress-sse")
	for name, command := range map[string]func(url string) *exec.Cmd{
		"python": func(url string) *exec.Cmd { return pythonCommand(t, "compressed.py", url) },
		"curl": func(url string) *exec.Cmd {
			return exec.CommandContext(t.Context(), "curl", "-sSNi", "--noproxy", "*", "--compressed", url+"?offset=-1&live=sse")
		},
	} {
		t.Run(name, func(t *testing.T) {
			writer, program := wire.NewPatient(server.URL()), command(server.URL()+wire.Path(name))
			if r, err := writer.Create(t.Context(), name, nil, wire.Type("application/json")); err != nil || !r.OK() {
				t.Fatal(r, err)
			}
			program.Stderr = t.Output()
			output, err := program.StdoutPipe()
			if err == nil {
				err = program.Start()
			}
			if err != nil {
				t.Fatal(err)
			}
			lines := bufio.NewScanner(output)
			await := func(text string) {
				for !strings.Contains(lines.Text(), text) {
					if !lines.Scan() {
						t.Fatalf("the output ends without %.40q: %v", text, program.Wait())
					}
				}
			}
			if name == "curl" {
				await("Content-Encoding: gzip")
			}
			for i, size := range []int{1, 1, 1000, 1, 1} {
				text := strings.Repeat(fmt.Sprint("token", i), size)
				if r, err := writer.Append(t.Context(), name, []byte(`"`+text+`"`), wire.Type("application/json")); err != nil || !r.OK() {
					t.Fatal(r, err)
				}
				await(text)
			}
			if err := server.Fail(t.Context()); err != nil {
				t.Fatal(err)
			}
			for lines.Scan() {
			}
			if err := lines.Err(); err != nil {
				t.Error(err)
			}
			if err := program.Wait(); err != nil {
				t.Error(err)
			}
		})
	}
}
