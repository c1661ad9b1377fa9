"""Uses the recipe of docs/use/python.md through a proxy that loses responses.

The proxy loses the first response to each request, and kills the server once.
The address of a stream is the only argument.
"""

import sys
from concurrent.futures import ThreadPoolExecutor

import httpx
from streams import LOST, Stream

client = httpx.Client()
url = sys.argv[1]
writer = Stream(client, url)
messages: list[object] = ["pay", "pay", [1, 2], None, "crash", {"text": "é\n"}]


def read(offset: str = "-1") -> list[object]:
    return [m for batch, _ in Stream(client, url).read(offset) for m in batch]


writer.create()
with ThreadPoolExecutor() as pool:
    live = pool.submit(read)
    try:
        for message in messages:
            writer.append(message)
        _, middle = next(Stream(client, url).read())

        # The message after an unknown outcome must not pass for a retry.
        writer.retry_for = 0
        try:
            writer.append("unknown")
            sys.exit("an append without a response succeeded")
        except LOST:
            pass
        finally:
            writer.retry_for = 120
        writer.append("last")
    finally:
        writer.close()

expected = [*messages, "unknown", "last"]
assert live.result() == expected, live.result()
assert read() == expected, read()
assert read(middle) == ["unknown", "last"], read(middle)

try:
    writer.append("late")
    sys.exit("an append to a closed stream succeeded")
except httpx.HTTPStatusError as error:
    assert error.response.status_code == 409, error
