"""Checks what docs/reference/official-clients.md says about live reads in Python.

The address of a stream is the only argument. The server must rotate SSE soon.
"""

import contextlib
import sys

import httpx
from durable_streams import stream

url = sys.argv[1]
client = httpx.Client(timeout=180)
client.put(url, json=[1, 2]).raise_for_status()

# The stream is open, and yet the loop ends.
with stream(url, client=client, offset="-1", live="sse") as response:
    assert list(response.iter_json()) == [1, 2]


class EnoughError(Exception):
    """Ends a loop that would never end."""


POLLS = 20
statuses: list[int] = []


def observe(poll: httpx.Response) -> None:
    assert poll.headers["Stream-Closed"] == "true", poll.headers
    statuses.append(poll.status_code)
    if len(statuses) > POLLS:
        raise EnoughError


# Every response tells of the end, and yet the client polls again.
client.post(url, headers={"Stream-Closed": "true"}).raise_for_status()
client.event_hooks = {"response": [observe]}
with contextlib.suppress(EnoughError), stream(url, client=client) as response:
    list(response.iter_json())
    sys.exit("the client stops at the end of a closed stream: update the manual")
assert statuses == [200] + [204] * POLLS, statuses
