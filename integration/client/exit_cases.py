"""Tests the early ends of a Python writer's block. The argument is a server."""

import asyncio
import subprocess
import sys
import threading
import unittest
from unittest import mock

import httpx
from case_setup import Case, answer, forward, messages, server
from ursula import AsyncBucket, UrsulaError

DAEMON = """
import sys, threading, ursula
added = threading.Event()
def work():
    with ursula.Bucket(sys.argv[1]).stream_at(sys.argv[2]).writer(interval=3600) as writer:
        writer.add(1)
        writer.flush()
        writer.add(2)
        added.set()
        threading.Event().wait()
threading.Thread(target=work, daemon=True).start()
added.wait()
"""


class Exits(Case):
    def test_system_exit_stores_the_rest(self) -> None:
        async def main() -> None:
            async with (
                AsyncBucket(server, bucket=self.name) as bucket,
                bucket.stream(self.stream.name).writer() as writer,
            ):
                for number in range(3, 6):
                    await writer.add(number)
                sys.exit(0)

        with (
            mock.patch("ursula._writer.EXIT_SECONDS", 3600),
            self.assertNoLogs("ursula"),
        ):
            with self.assertRaises(SystemExit), self.stream.writer() as writer:
                for number in range(3):
                    writer.add(number)
                sys.exit(0)
            with self.assertRaises(SystemExit):
                asyncio.run(main())
        self.assertEqual(messages(self.stream), list(range(6)))

    def test_system_exit_outlasts_neither_silence_nor_a_refusal(self) -> None:
        added, exited = threading.Event(), threading.Event()
        self.addCleanup(exited.set)

        def silence(_: httpx.Request) -> httpx.Response:
            exited.wait()
            return httpx.Response(400)

        def refusal(request: httpx.Request) -> httpx.Response:
            added.wait()
            return answer(403)(request)

        for fault, seconds in (silence, 0.01), (refusal, 3600):
            added.clear()
            self.link.faults = [forward, fault]
            with (
                mock.patch("ursula._writer.EXIT_SECONDS", seconds),
                self.assertLogs("ursula") as logs,
                self.assertRaisesRegex(SystemExit, "7"),
                self.stream.writer() as writer,
            ):
                writer.add(1)
                writer.add(2)
                added.set()
                while self.link.faults:
                    exited.wait(0.01)
                sys.exit(7)
            (line,) = logs.output
            self.assertIn("up to 2 messages", line)

    def test_an_interrupt_warns_and_does_not_flush(self) -> None:
        for kind in KeyboardInterrupt, asyncio.CancelledError:
            with (
                self.assertLogs("ursula") as logs,
                self.assertRaises(kind),
                self.stream.writer(interval=3600) as writer,
            ):
                writer.add(1)
                writer.flush()
                writer.add(2)
                raise kind
            self.assertIn(f"{self.stream.url}: {kind.__name__}", logs.output[0])
        self.assertEqual(messages(self.stream), [1, 1])

    def test_a_failure_warns_also_after_another_exception(self) -> None:
        self.stream.close()
        with (
            self.assertLogs("ursula") as logs,
            self.assertRaises(UrsulaError),
            self.stream.writer() as writer,
        ):
            writer.add(1)
            raise KeyError
        self.assertRegex(logs.output[0], "up to 1 messages .* stream-closed")

    def test_a_daemon_thread_warns_at_exit(self) -> None:
        command = [sys.executable, "-c", DAEMON, server, self.stream.url]
        result = subprocess.run(command, capture_output=True, text=True, check=True)
        self.assertIn("up to 1 messages", result.stderr)


unittest.main(argv=sys.argv[:1])
