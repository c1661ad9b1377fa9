package streamcmd

import (
	"github.com/spf13/cobra"

	"ursula/cmd/ursula/streamcmd/streamappend"
	"ursula/cmd/ursula/usage"
	"ursula/core/client"
)

func newAppend(c *connection) *cobra.Command {
	var job streamappend.Job
	cmd := c.command("append", "Append standard input to a stream",
		func(cmd *cobra.Command, s *client.Stream) error { return runAppend(cmd, s, &job) })
	cmd.Long = `Append standard input to a stream, and print the offset after it.

Without --lines, the input is one append, which is not retried. Input above the server's body limit is sent in batches
instead, which is not atomic. JSON input is one value or JSON Lines. A single array becomes one message per element.

With --lines, each line is appended as soon as it arrives, exactly once even if the connection breaks. Lines that arrive
together share a request. In a JSON stream, each line is one message, even if it is an array.

With --producer, you can run the command again on the same input. It appends only the missing lines, and reports how many
it skipped. It fails if the last skipped line differs from the stream. For new input, raise --epoch or use another --producer.

Messages are stored unchanged, including any headers.offset that 'ursula stream read' has printed. To copy a State stream,
use 'ursula stream copy', which removes those offsets.`
	cmd.Example = `  ursula stream read $S/orders | ursula stream append $S/copy --lines
  ursula stream append $S/orders --lines --producer import-2030-01 < orders.jsonl`
	flags := cmd.Flags()
	flags.StringVar(&job.Options.ContentType, "content-type", "", "media type; empty: the stream's")
	flags.BoolVar(&job.Lines, "lines", false, "append lines as they arrive; in a JSON stream, each line is one message")
	flags.StringVar(&job.Producer, "producer", "", "producer `id` that makes --lines resumable; empty: a random id")
	flags.Uint64Var(&job.Epoch, "epoch", 0, "epoch of --producer; raise it to use the id for new input")
	flags.BoolVar(&job.Options.Close, "close", false, "close the stream after these bytes")
	flags.StringVar(&job.Options.Seq, "seq", "", "Stream-Seq value, greater than all earlier ones; the input must fit one request")
	return cmd
}

func runAppend(cmd *cobra.Command, s *client.Stream, job *streamappend.Job) error {
	switch {
	case job.Lines && job.Options.Seq != "":
		return usage.Errorf("--seq orders one append and cannot go with --lines")
	case !job.Lines && job.Producer != "":
		usage.NoEffect(cmd, "without --lines: a second run appends the input again", "producer", "epoch")
	case job.Producer == "":
		usage.NoEffect(cmd, "without --producer", "epoch")
	}
	job.Warn = func(format string, args ...any) { usage.Warn(cmd, format, args...) }
	job.Appended = func(tail client.Offset) error { return printOffset(cmd, tail) }
	return job.Run(cmd.Context(), s, cmd.InOrStdin())
}
