package contract

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"os"
	"os/exec"
	"regexp"
	"strconv"
	"strings"

	"ursula/integration/lib/harness"
)

// commands is the driver of `ursula stream`.
type commands struct {
	environment []string
	transcript
}

func (c *commands) call(ctx context.Context, r request) (got result, err error) {
	c.reset()
	var input, output bytes.Buffer
	for _, message := range r.Messages {
		input.Write(append(quote(message), '\n'))
	}
	cmd := exec.CommandContext(ctx, os.Getenv(harness.BinaryVar), arguments(r)...)
	cmd.Env = withoutProxies(append(c.environment, "URSULA_TOKEN="+r.Token))
	cmd.Stdin, cmd.Stdout, cmd.Stderr = &input, &output, &c.transcript
	if err := cmd.Run(); err != nil {
		if _, exited := errors.AsType[*exec.ExitError](err); !exited || ctx.Err() != nil {
			return got, err
		}
		got.Error = failureIn(c.warnings())
	}
	if r.Call != "read" && r.Call != "follow" && r.Call != "list" {
		return got, nil
	}
	got.Batches = make([][]string, 1) // the output does not show them
	for line := range bytes.Lines(output.Bytes()) {
		var entry struct {
			Name string `json:"stream_id"`
		}
		var into any = &entry.Name
		if r.Call == "list" {
			into = &entry
		}
		if err := json.Unmarshal(line, into); err != nil {
			return got, err
		}
		got.Batches[0] = append(got.Batches[0], entry.Name)
	}
	return got, nil
}

func arguments(r request) []string {
	args := append([]string{"stream"}, map[string][]string{
		"create": {"create", "--content-type", cmp.Or(r.Options.ContentType, jsonType)},
		"head":   {"head"},
		"close":  {"close"},
		"list":   {"ls", "--json"},
		"append": {"append", "--lines"},
		"read":   {"read"},
		"follow": {"tail"},
	}[r.Call]...)
	if r.Options.GiveUp {
		args = append(args, "--attempts", "2")
	}
	if r.Options.TTLSeconds != nil {
		args = append(args, "--ttl", strconv.Itoa(*r.Options.TTLSeconds))
	}
	return append(args, r.Stream, "--server", r.Server)
}

// failureIn returns the error that a command has printed after its warnings.
func failureIn(text string) *failure {
	if i := strings.LastIndex(text, "trying again\n"); i >= 0 {
		text = text[i+len("trying again\n"):]
	}
	f := &failure{Text: text, UnknownOutcome: regexp.MustCompile(`may (or may not )?have been|unknown`).MatchString(text)}
	if status := regexp.MustCompile(`: (\d{3}) [A-Z]`).FindStringSubmatch(text); status != nil {
		f.Status, _ = strconv.Atoi(status[1])
	}
	return f
}
