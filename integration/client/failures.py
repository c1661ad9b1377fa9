"""Uses the package through a proxy that loses responses.

The proxy loses the first response to each request, and kills the server once.
The address of the proxy is the only argument.
"""

import sys
from concurrent.futures import ThreadPoolExecutor
from unittest import mock

from ursula import Bucket, UnknownOutcomeError, UrsulaError

causes: list[Exception] = []
bucket = Bucket(sys.argv[1], on_retry=causes.append)
writer = bucket.stream("failures")
messages: list[object] = ["pay", "pay", [1, 2], None, "crash", {"text": "é\n"}]


def read(offset: str = "-1") -> list[object]:
    return [m for batch in writer.read(offset, live=True) for m in batch.messages]


writer.create()
with ThreadPoolExecutor() as pool:
    live = pool.submit(read)
    try:
        for message in messages:
            writer.append(message)
        middle = next(writer.read()).offset

        # The message after an unknown outcome must not pass for a retry.
        try:
            with mock.patch("ursula._appender.RETRY_FOR", 0):
                writer.append("unknown")
            sys.exit("an append without a response succeeded")
        except UnknownOutcomeError:
            pass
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
except UrsulaError as error:
    assert error.code == "stream-closed", error
assert len(causes) > len(messages), causes
