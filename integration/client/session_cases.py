"""Tests the backend of docs/use/sessions.md, and docs/examples/session/audit.py.

The arguments are their folder, that of FastAPI, a cluster, a URL that kills a node,
a server on which everyone may read only the stream "branch", and its owner's token.
The application reaches the cluster through a proxy, which can change the responses.
"""

import asyncio
import faulthandler
import importlib
import json
import logging
import os
import socket
import sys
import threading
import time
import unittest
import uuid
from collections.abc import AsyncIterator, Callable
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any
from unittest import mock

import httpx
import ursula

guide, packages, cluster, killer, guarded, token = sys.argv[1:]
sys.path += [guide, packages]
client = httpx.Client(timeout=None)
bucket = ursula.Bucket(cluster, http=client)
logging.disable()


class Proxy(BaseHTTPRequestHandler):
    @staticmethod
    def tamper(path: str, headers: httpx.Headers, body: bytes) -> bytes:
        return body

    def relay(self) -> None:
        sent = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        headers = {**self.headers, "Accept-Encoding": "identity"}
        try:
            reply = client.request(
                self.command, cluster + self.path, headers=headers, content=sent
            )
        except httpx.TransportError:
            return  # the connection ends, as the node's did
        body = self.tamper(self.path, reply.headers, reply.content)
        self.send_response_only(reply.status_code)
        for name, value in reply.headers.items():
            if name not in ("content-length", "transfer-encoding", "connection"):
                self.send_header(name, value)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    do_GET = do_HEAD = do_POST = do_PUT = relay


proxy = ThreadingHTTPServer(("127.0.0.1", 0), Proxy)
threading.Thread(target=proxy.serve_forever, daemon=True).start()
os.environ["URSULA_URL"] = f"http://127.0.0.1:{proxy.server_port}"
app, uvicorn = importlib.import_module("app"), importlib.import_module("uvicorn")
listener = socket.create_server(("127.0.0.1", 0))
# By default, uvicorn would close an idle connection while httpx may still reuse it.
config = uvicorn.Config(app.app, log_config=None, timeout_keep_alive=3600)
backend = uvicorn.Server(config)
threading.Thread(target=backend.run, args=[[listener]], daemon=True).start()
sessions = f"http://127.0.0.1:{listener.getsockname()[1]}/sessions"


def put(url: str, **options: Any) -> httpx.Response:
    """Send a PUT to the cluster, and repeat it after a change of leader."""
    while (response := client.put(url, **options)).status_code == 503:
        time.sleep(0.1)
    return response


def turn(name: str, prompt: str) -> None:
    client.post(f"{sessions}/{name}/turns", json={"prompt": prompt}).raise_for_status()


def branch(name: str, to: str, at: int) -> None:
    client.put(f"{sessions}/{name}/branches/{to}?at={at}").raise_for_status()


def replay(name: str, start: int = 0) -> list[str]:
    response = client.get(f"{sessions}/{name}?start={start}").raise_for_status()
    return [json.loads(line).get("text", ".") for line in response.content.splitlines()]


def audit(name: str) -> tuple[str, int, list[str]]:
    report = client.get(f"{sessions}/{name}/audit").raise_for_status().json()
    return report["verdict"], report["verified"], list(report["streams"].values())


def tampering(change: Callable[[str, httpx.Headers, bytes], bytes]) -> Any:
    return mock.patch.object(Proxy, "tamper", staticmethod(change))


class Cases(unittest.TestCase):
    def setUp(self) -> None:
        faulthandler.dump_traceback_later(150, exit=True)  # shows where a test hangs
        self.trip, self.boat = f"trip-{uuid.uuid4()}", f"boat-{uuid.uuid4()}"
        turn(self.trip, "plan a trip")
        turn(self.trip, "by train")
        branch(self.trip, self.boat, 5)
        turn(self.boat, "by boat")

    def test_a_branch_is_replayed_and_verified(self) -> None:
        texts = ["plan a trip", "PLAN", "A", "TRIP", ".", "by boat", "BY", "BOAT", "."]
        self.assertEqual(replay(self.boat), texts)
        self.assertEqual(replay(self.boat, 4), texts[4:])
        self.assertEqual(audit(self.boat), ("verified", 9, ["verified"] * 2))
        for at in 0, 2, 7, 9:  # also before its source's own fork point
            branch(self.boat, f"{self.boat}-{at}", at)
            report = audit(f"{self.boat}-{at}")
            self.assertEqual(report, ("verified", at, ["verified"] * 3))
        self.assertEqual(client.get(f"{sessions}/missing").status_code, 404)

    def test_a_turn_and_its_live_replay_outlast_a_node(self) -> None:
        async def model(_: object) -> AsyncIterator[str]:
            for n in range(200):
                if n == 100:
                    kill = asyncio.create_task(asyncio.to_thread(client.post, killer))
                yield str(n)
                await asyncio.sleep(0.003)
            (await kill).raise_for_status()

        with client.stream("GET", f"{sessions}/{self.boat}?start=9&live=true") as live:
            with mock.patch.object(app, "model", model):
                turn(self.boat, "count")
            bucket.stream(f"sessions/{self.boat}/events").close()
            seen = [
                json.loads(line).get("text", ".") for line in live.read().splitlines()
            ]
        self.assertEqual(seen, ["count", *map(str, range(200)), "."])
        self.assertEqual(replay(self.boat, 9), seen)
        self.assertEqual(audit(self.boat), ("verified", 211, ["verified"] * 2))

    def test_tampering_fails_the_audit(self) -> None:
        line = b'{"type":"token","text":"A"}\n'
        for where, old, new, results in [
            ("", b"BOAT", b"SHIP", ["wrong digest", "verified"]),
            ("", b"PLAN", b"SKIP", ["verified", "wrong digest"]),
            (self.boat, b"PLAN", b"SKIP", ["verified", "differs from the branch"]),
            (self.boat, line, b"", ["differs from the branch", "verified"]),
            (self.boat, line, line * 2, ["differs from the branch", "verified"]),
            (self.trip, b"TRAIN", b"PLANE", ["verified", "wrong digest"]),
        ]:
            change = mock.Mock(
                side_effect=lambda path, _, body, edit=(where, old, new): (
                    body.replace(*edit[1:]) if edit[0] in path else body
                )
            )
            with self.subTest(old=old, new=new), tampering(change):
                self.assertEqual(audit(self.boat)[::2], ("failed", results))

    def test_missing_headers_leave_the_audit_incomplete(self) -> None:
        async def report() -> Any:
            url = os.environ["URSULA_URL"]
            async with ursula.AsyncBucket(url, retry_for=0) as own:
                return await app.audit(own, own.stream(f"sessions/{self.boat}/events"))

        needed = "Record-First", "Record-Next", "Digest", "Digest-Start", "Next-Offset"
        cases = [(self.trip, name) for name in (*needed, "Up-To-Date")]
        cases += [("", name) for name in (*needed, "Fork-Source", "Fork-Point")]
        for where, name in cases:

            def strip(
                path: str,
                headers: httpx.Headers,
                body: bytes,
                case: Any = (where, name),
            ) -> bytes:
                if case[0] in path:
                    headers.pop(f"Stream-{case[1]}", None)
                return body

            with self.subTest(where=where, name=name), tampering(strip):
                self.assertEqual(asyncio.run(report())["verdict"], "incomplete")

    def test_appends_during_the_audit_do_not_fail_it(self) -> None:
        def append(path: str, _: httpx.Headers, body: bytes) -> bytes:
            for name in self.trip, self.boat:
                bucket.stream(f"sessions/{name}/events").append({})
            return body

        with tampering(append):  # the replay has one of them
            self.assertEqual(audit(self.boat), ("verified", 10, ["verified"] * 2))

    def test_a_source_that_is_not_shown_is_reported(self) -> None:
        owner = ursula.Bucket(guarded, token=token, http=client)
        source = owner.stream("source")
        source.create()
        source.append(1, 2)
        source.fork(owner.stream("branch")).append(3)

        async def as_a_stranger() -> Any:
            async with ursula.AsyncBucket(guarded) as public:
                return await app.audit(public, public.stream("branch"))

        report = asyncio.run(as_a_stranger())
        self.assertEqual((report["verdict"], report["verified"]), ("incomplete", 1))
        self.assertEqual(list(report["streams"].values()), ["source not shown"])

    def test_a_message_after_the_end_fails_the_audit(self) -> None:
        for where in "record=", self.boat:  # in the replay, or in every read
            change = mock.Mock(
                side_effect=lambda path, _, body, where=where: (
                    body + b"{}\n" if body and where in path else body
                )
            )
            with self.subTest(where), tampering(change):
                self.assertEqual(audit(self.boat)[0], "failed")

    def test_negative_numbers_are_refused(self) -> None:
        url = f"{sessions}/{self.trip}"
        self.assertEqual(client.put(f"{url}/branches/b?at=-1").status_code, 422)
        self.assertEqual(client.get(f"{url}?start=-1").status_code, 422)

    def test_a_deleted_source_is_reported(self) -> None:
        bucket.stream(f"sessions/{self.trip}/events").delete()
        self.assertEqual(audit(self.boat), ("incomplete", 4, ["verified", "deleted"]))

    def test_a_trimmed_source_is_reported(self) -> None:
        at = {"offset": bucket.stream(f"sessions/{self.trip}/events").head().offset}
        for route in "snapshot", "retention":
            url = f"{cluster}/v1/stream/__ds/{route}/sessions/{self.trip}/events"
            body = {"state": 1} if route == "snapshot" else None
            put(url, params=at, json=body).raise_for_status()
        self.assertEqual(audit(self.boat), ("incomplete", 4, ["verified", "trimmed"]))

    def test_a_replaced_source_is_reported(self) -> None:
        self.assertIn(put(f"{cluster}/other").status_code, (201, 409))  # 409: a repeat
        source = bucket.stream_at("/other/source")
        source.create()
        source.append(1, 2)
        source.fork(bucket.stream("sessions/copy/events"))
        self.assertEqual(audit("copy"), ("verified", 2, ["verified"] * 2))
        source.delete()
        source.create()
        source.append(1, 2)
        self.assertEqual(audit("copy"), ("incomplete", 0, ["verified", "replaced"]))


unittest.main(argv=sys.argv[:1])
