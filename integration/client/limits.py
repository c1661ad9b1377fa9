"""Checks what docs/python.md says about live reads of the official Python client.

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


class PacedError(Exception):
    """Ends a loop that would never end."""


polls: list[httpx.Response] = []


def observe(poll: httpx.Response) -> None:
    polls.append(poll)
    assert len(polls) < 10, "the server does not recognize the repeated polls"
    if poll.status_code == 204 and poll.headers["Cache-Control"] == "no-store":
        raise PacedError


client.post(url, headers={"Stream-Closed": "true"}).raise_for_status()
client.event_hooks = {"response": [observe]}
with contextlib.suppress(PacedError), stream(url, client=client) as response:
    list(response.iter_json())
    sys.exit("the client stops at the end of a closed stream: update the manual")
assert [poll.status_code for poll in polls] == [200, 204, 204, 204, 204], polls
