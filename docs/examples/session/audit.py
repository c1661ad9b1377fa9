"""Checks a branch against its digest and those of its ancestors. See README.md."""

import hashlib
from collections.abc import AsyncIterator
from typing import Any

import ursula


async def lines(batches: AsyncIterator[ursula.Batch]) -> list[bytes]:
    return [
        line async for batch in batches for line in batch.data.splitlines(keepends=True)
    ]


async def covered(stream: ursula.AsyncStream, head: ursula.Head) -> list[bytes] | None:
    """Return the messages that match the digest, without later appends, or None."""
    assert head.digest_start is not None
    own, sha, count = await lines(stream.read(head.digest_start)), hashlib.sha256(), 0
    while sha.digest() != head.digest:
        if count == len(own):
            return None
        sha.update(own[count])
        count += 1
    return own[:count]


def lacks_headers(head: ursula.Head) -> bool:
    needed: list[object] = [head.first_record, head.next_record]
    needed += [head.digest_start] if head.digest else []
    needed += [head.fork_offset] if head.forked_from else []
    return None in needed


def reason(error: ursula.UrsulaError | ursula.UnavailableError) -> str:
    if isinstance(error, ursula.UnavailableError):
        return "unavailable"
    known = {"offset-gone": "replaced", "offset-not-retained": "trimmed"}
    by_status = {401: "forbidden", 403: "forbidden", 404: "deleted", 410: "deleted"}
    return known.get(error.code or "") or by_status.get(error.status, str(error))


async def audit(
    bucket: ursula.AsyncBucket, branch: ursula.AsyncStream
) -> dict[str, Any]:
    """Return the verdict, the numbers of messages, and each stream's result."""
    unread: dict[str, Any] = {"verdict": "incomplete", "messages": None, "verified": 0}
    try:
        head = await branch.head()
        if lacks_headers(head):
            return unread | {"streams": {branch.url: "missing headers"}}
        assert head.first_record is not None and head.next_record is not None
        first = head.first_record
        shown = dict(enumerate(await lines(branch.read(record=first)), first))
    except ursula.UnavailableError as error:
        return unread | {"streams": {branch.url: reason(error)}}
    # The messages before end are still to be compared. Missing ones count too.
    total = end = max(head.next_record, first + len(shown))
    stream, verified = branch, 0
    fork_offset: str | None = None
    streams: dict[str, str] = {}

    while stream.url not in streams:
        try:
            # This comes after the replay, so the digest covers all of the replay.
            head = await stream.head()
            if lacks_headers(head):
                streams[stream.url] = "missing headers"
                break
            if fork_offset:
                # Another stream of the same name would refuse this offset.
                await anext(stream.read(fork_offset))
            own = await covered(stream, head) if head.digest else []
            result = "verified" if head.digest else "no digest"
        except (ursula.UrsulaError, ursula.UnavailableError) as error:
            own, result = [], reason(error)
            if result != "trimmed":
                streams[stream.url] = result
                break

        if own is None:
            result = "wrong digest"
        elif result == "verified":
            assert head.first_record is not None and head.next_record is not None
            start = head.next_record - len(own)
            numbers = range(max(start, first), end)
            if end > head.next_record or any(
                shown.get(n) != own[n - start] for n in numbers
            ):
                result = "differs from the branch"
            else:
                verified, end = verified + len(numbers), min(start, end)
                if 0 < start <= head.first_record:
                    result = "trimmed"
                elif start > 0 and not head.forked_from:
                    result = "source not shown"
        if result != "verified":
            # The fork point's number is unknown, so from here on only digests count.
            end = 0
        streams[stream.url] = result
        if not head.forked_from:
            break
        stream, fork_offset = bucket.stream_at(head.forked_from), head.fork_offset

    results = set(streams.values())
    if results & {"wrong digest", "differs from the branch"}:
        verdict = "failed"
    else:
        verdict = (
            "verified"
            if results == {"verified"} and verified == total
            else "incomplete"
        )
    return {
        "verdict": verdict,
        "messages": total,
        "verified": verified,
        "streams": streams,
    }
