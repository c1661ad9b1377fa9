"""Uses the installed package with the server whose address is the only argument."""

import sys
from importlib.metadata import version

import ursula

with ursula.Bucket(sys.argv[1]) as bucket:
    stream = bucket.stream("python")
    stream.create()
    stream.append("hello", close=True)
    messages = [m for batch in stream.read(live=True) for m in batch.messages]
print(version("ursula-sdk"), messages)
