"""Reads a whole stream with the official Python client.

The stream is longer than a page. Its address is the only argument.
"""

import sys

import httpx
from durable_streams import DurableStream, stream

url = sys.argv[1]
client = httpx.Client(verify=False, timeout=180)  # proxies of tests sign their certificates themselves
messages = [{"n": n, "padding": "x" * 1000} for n in range(3000)]

with DurableStream.create(url, content_type="application/json", client=client) as handle:
    client.post(url, json=messages[:-1]).raise_for_status()
    handle.append(messages[-1])

for live in (False, "auto"):
    with stream(url, client=client, live=live) as response:
        items = response.read_json()
    assert items == messages, f"with live={live} read_json() has {len(items)} of {len(messages)} messages"

# A reader that leaves early goes on from the offset that it was given.
seen = []
with stream(url, client=client, offset="-1", live="long-poll") as response:
    for batch in response.iter_json_batches():
        seen.extend(batch)
        offset = response.offset
        break
with stream(url, client=client, offset=offset, live=False) as response:
    seen.extend(response.read_json())
assert seen == messages, f"after resuming there are {len(seen)} of {len(messages)} messages"
