package relays

import (
	"context"
	"os/exec"
	"strings"
	"testing"

	"ursula/core/client"
	"ursula/integration/lib/harness"
	"ursula/integration/lib/wire"
)

// run runs a program in the SDK's directory, with the relay's URL as its last argument.
func (r *relay) run(t *testing.T, program string, args ...string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), harness.Timeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, program, append(args, r.url)...)
	cmd.Dir = harness.Path(t, "edge", "sdk")
	output, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%v\n%s", err, output)
	}
}

// servesDocuments has a second client load a snapshot, and then follow an edit.
func (r *relay) servesDocuments(t *testing.T) {
	const program = `
import { setTimeout as pause } from "node:timers/promises";
import { Bucket } from "@ursula/sdk";
import { connectYjs } from "@ursula/sdk/yjs";
import { Doc } from "yjs";
const stream = () => new Bucket(process.argv[1], { token: "session" }).stream("notes/1");
const options = { snapshotEvery: 1, onError(error) { console.error(error); process.exit(1); } };
const [a, b] = [new Doc(), new Doc()];
await connectYjs(a, stream(), options).loaded;
a.getText().insert(0, "é");
while (!(await stream().head()).snapshotDigest) await pause(50);
await connectYjs(b, stream(), options).loaded;
a.getText().insert(1, "!");
while (b.getText().toString() !== "é!") await pause(50);
process.exit(0);
`
	r.run(t, "node", "--input-type=module", "-e", program)
}

func (r *relay) servesGo(t *testing.T) {
	const contentType = "application/octet-stream"
	stream, err := client.Open(r.url+wire.Root+"go", client.Options{Token: strings.TrimPrefix(session, "Bearer ")})
	check(t, err)
	_, _, err = stream.Create(t.Context(), client.CreateOptions{ContentType: contentType})
	check(t, err)
	_, err = stream.Producer("p", 0, contentType).Append(t.Context(), []byte("\xff"))
	check(t, err)
	final, err := stream.Close(t.Context())
	check(t, err)
	var last client.Batch
	data := ""
	for last, err = range stream.Tail(t.Context(), client.Start, client.SSE) {
		check(t, err)
		data += string(last.Data)
	}
	if data != "\xff" || last.Next != final || !last.Closed {
		t.Errorf("read %q, and last %+v", data, last)
	}
}

// servesJavaScript writes and reads with the SDK and with the official client.
func (r *relay) servesJavaScript(t *testing.T) {
	const program = `
import assert from "node:assert/strict";
import { DurableStream, IdempotentProducer } from "@durable-streams/client";
import { Bucket } from "@ursula/sdk";
const contentType = "application/json";
const stream = new Bucket(process.argv[1], { token: "session" }).stream("javascript");
const official = await DurableStream.create({ url: stream.url, contentType, headers: { Authorization: "Bearer session" } });
await stream.append("1", { contentType, recordMatch: 0 });
const reads = await Promise.all(["sse", "long-poll"].map((live) => official.stream({ live })));
const producer = new IdempotentProducer(official, "p");
producer.append("2");
await producer.close();
const messagesOf = async (items, pick) => { const all = []; for await (const item of items) all.push(...pick(item)); return all; };
for (const read of reads) assert.deepEqual(await messagesOf(read.jsonStream(), (message) => [message]), [1, 2]);
assert.deepEqual(await messagesOf(stream.open(), (batch) => batch.messages), [1, 2]);
assert.ok((await stream.head()).closed);
`
	r.run(t, "node", "--input-type=module", "-e", program)
}

// servesPython writes and reads with our package and with the official client.
func (r *relay) servesPython(t *testing.T) {
	const program = `
import sys, durable_streams, ursula
with ursula.Bucket(sys.argv[1], token="session") as bucket:
    stream = bucket.stream("python")
    stream.create()
    stream.append(1, record_match=0)
    official = durable_streams.DurableStream.connect(sys.argv[1] + "/v1/stream/python", headers={"Authorization": "Bearer session"})
    official.append(2)
    with official.stream(live=False) as response:
        assert response.read_json() == [1, 2]
    stream.append(3, close=True)
    assert [message for batch in stream.read(live=True) for message in batch.messages] == [1, 2, 3]
    assert stream.head().closed
`
	path := harness.Path(t, "integration", "client", "python_modules") + ":" + harness.Path(t, "edge", "python", "src")
	r.run(t, "env", "PYTHONPATH="+path, "PYTHONDONTWRITEBYTECODE=1", "no_proxy=127.0.0.1", "python3", "-c", program)
}
