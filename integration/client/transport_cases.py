"""Tests how the Python package uses httpx. The argument is a server."""

import asyncio
import os
import socket
import ssl
import sys
import threading
import traceback
import unittest
from concurrent.futures import ThreadPoolExecutor
from functools import partial, wraps
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from types import MethodType
from typing import Any
from unittest import mock

import h2.exceptions
import httpcore
import httpx
from case_setup import Case, fail, forward, messages, server
from ursula import AsyncBucket, Bucket, UnavailableError, UrsulaError
from ursula._transfers import NOTSENT_LOWAT
from ursula._urls import is_loopback


class Exceptions(Case):
    def test_a_failure_of_a_library_is_retried(self) -> None:
        errors = [
            httpx.LocalProtocolError("Invalid input in state CLOSED"),
            h2.exceptions.StreamClosedError(1),
            httpcore.ReadError(),
            ssl.SSLError(),
        ]
        for number, error in enumerate(errors):
            self.link.faults = [fail(error)]
            self.stream.append(number)
            self.assertIsInstance(self.causes.pop(), httpx.TransportError)
        self.assertEqual(messages(self.stream), [0, 1, 2, 3])

    def test_a_race_on_an_http2_connection_is_retried(self) -> None:
        http = self.enterContext(httpx.Client(http1=False, http2=True, timeout=None))
        causes = self.causes

        class Events(dict[int, Any]):
            """Loses a stream's entry once, as when two threads get one stream ID."""

            def get(self, key: int, default: Any = None) -> Any:
                return super().get(key, default) if causes else self.pop(key) or [1]

        bucket = Bucket(server, bucket=self.name, http=http, on_retry=causes.append)
        stream = bucket.stream(self.stream.name)
        stream.head()
        transport: Any = http._transport
        transport._pool.connections[0]._connection._events = Events()
        stream.append(1)
        self.assertIsInstance(causes[0].__cause__, KeyError)
        self.assertEqual(messages(stream), [1])

    def test_an_exception_of_the_application_passes(self) -> None:
        def interrupt(*_: object, **__: object) -> None:  # like a signal handler
            raise KeyError("mine")

        with httpx.Client(event_hooks={"request": [interrupt]}) as http:
            self.assertRaises(KeyError, Bucket(server, http=http).stream("s").head)
        with (
            Bucket(server) as bucket,
            mock.patch("socket.create_connection", interrupt),
        ):
            self.assertRaises(KeyError, bucket.stream("s").head)

    def test_an_unsendable_request_fails_at_once_and_shows_no_value(self) -> None:
        for http2, value in (
            (False, "secret\n"),
            (False, "a\nsecret"),
            (True, "a\nsecret"),
        ):
            with (
                self.subTest(value, http2=http2),
                httpx.Client(http1=not http2, http2=http2, timeout=None) as http,
            ):
                bucket = Bucket(server, http=http, on_retry=self.unexpected)
                with self.assertRaises(ValueError) as caught:
                    bucket.stream("s").append_bytes(b"1", value)
                self.assertNotIn("secret", str(caught.exception))
        self.assertRaises(ValueError, self.bucket.stream("s" * 70_000).head)

    def test_a_redirect_loop_fails_at_once(self) -> None:
        redirect = {"Location": self.stream.url}
        self.link.faults = [lambda _: httpx.Response(307, headers=redirect)] * 21
        self.assertRaises(UnavailableError, self.stream.head)
        self.assertEqual(self.causes, [])


class Wrappers(Case):
    def test_an_override_of_send_gets_whole_responses(self) -> None:
        bodies: list[bytes] = []

        class Logged(httpx.Client):
            def send(self, *args: Any, **options: Any) -> httpx.Response:
                response = super().send(*args, **options)
                bodies.append(response.content)
                return response

        class AsyncLogged(httpx.AsyncClient):
            async def send(self, *args: Any, **options: Any) -> httpx.Response:
                response = await super().send(*args, **options)
                bodies.append(response.content)
                return response

        async def main() -> None:
            async with AsyncLogged(timeout=None) as http:
                bucket = AsyncBucket(server, bucket=self.name, http=http)
                await anext(bucket.stream(self.stream.name).read())

        self.stream.append(1)
        with Logged(timeout=None) as http:
            next(Bucket(server, http=http).stream_at(self.stream.url).read())
        asyncio.run(main())
        self.assertEqual(bodies, [b"1\n"] * 2)

    def test_any_wrapper_of_send_gets_whole_responses(self) -> None:
        original, bodies = httpx.Client.send, []

        @wraps(original)
        def send(client: httpx.Client, request: httpx.Request, **options: Any) -> Any:
            self.assertNotIn("stream", options)  # a wrapper need not have the option
            response = original(client, request, **options)
            bodies.append(response.content)
            return response

        self.stream.append(1)
        http = self.enterContext(httpx.Client(transport=self.link, timeout=None))
        stream = Bucket(server, http=http).stream_at(self.stream.url)
        for target, wrapper in (
            (http, partial(send, http)),
            (http, MethodType(send, http)),
            (httpx.Client, send),
        ):
            with mock.patch.object(target, "send", wrapper):
                next(stream.read())
        self.assertEqual(bodies, [b"1\n"] * 3)

    def test_a_wrapper_of_an_async_send_may_time_an_append(self) -> None:
        times = []

        async def main() -> None:
            async with httpx.AsyncClient(timeout=None) as http:
                original = http.send

                async def send(request: httpx.Request, **options: Any) -> Any:
                    response = await original(request, **options)
                    times.append(response.elapsed)
                    return response

                bucket = AsyncBucket(server, bucket=self.name, http=http)
                with mock.patch.object(http, "send", send):
                    await bucket.stream(self.stream.name).append(1)

        asyncio.run(main())
        self.assertEqual((messages(self.stream), len(times)), ([1], 1))

    def test_a_program_may_patch_the_classes_of_httpx(self) -> None:
        with (
            mock.patch.dict(os.environ, clear=True),
            mock.patch("httpx.AsyncClient"),
            mock.patch("httpx.Client", partial(httpx.Client, transport=self.link)),
            Bucket(server, bucket=self.name) as bucket,
        ):
            bucket.stream(self.stream.name).head()
        self.assertEqual(len(self.link.requests), 1)


class Uploads(Case):
    def test_each_piece_has_its_own_timeout(self) -> None:
        def measure(request: httpx.Request) -> httpx.Response:
            assert isinstance(request.stream, httpx.SyncByteStream)
            self.assertEqual(max(map(len, request.stream)), 64 * 1024)
            return forward(request)

        self.link.faults = [measure]
        self.stream.append("x" * 500_000)
        self.assertEqual(messages(self.stream), ["x" * 500_000])

    def test_the_kernel_holds_little_of_an_upload(self) -> None:
        limits: list[int] = []

        def note(response: httpx.Response) -> None:
            connection = response.extensions["network_stream"].get_extra_info("socket")
            option = socket.IPPROTO_TCP, NOTSENT_LOWAT
            limits.append(connection.getsockopt(*option))

        async def main() -> None:
            hooks: Any = {"response": [mock.AsyncMock(side_effect=note)]}
            async with httpx.AsyncClient(event_hooks=hooks, timeout=None) as http:
                await AsyncBucket(server, http=http).stream(self.name).create()

        asyncio.run(main())
        with httpx.Client(event_hooks={"response": [note]}, timeout=None) as http:
            Bucket(server, http=http).stream(self.name).head()
        self.assertEqual(limits, [128 * 1024] * 2)


class Pools(Case):
    def test_live_reads_and_appends_reuse_their_connections(self) -> None:
        limits = httpx.Limits(max_keepalive_connections=2, keepalive_expiry=None)
        self.enterContext(mock.patch.dict("ursula._pools.OPTIONS", limits=limits))
        idle = "ursula._pools.IDLE_SECONDS"
        self.enterContext(mock.patch(idle, 3600))
        sockets: list[socket.socket] = []
        connect, polling = socket.create_connection, threading.Barrier(4)

        def note(*args: Any, **options: Any) -> socket.socket:
            sockets.append(connection := connect(*args, **options))
            if threading.current_thread() is not threading.main_thread():
                polling.wait()
            return connection

        bucket = self.enterContext(Bucket(server, bucket=self.name))
        stream = bucket.stream(self.stream.name)
        with mock.patch("socket.create_connection", note), ThreadPoolExecutor() as pool:
            readers = [stream.read(live=True) for _ in range(3)]
            list(map(next, readers))
            for number in range(3):
                batches = pool.map(next, readers)
                if number == 0:
                    polling.wait()
                stream.append(number)
                self.assertEqual([batch.messages for batch in batches], [[number]] * 3)
        self.assertEqual(len(sockets), 4)
        with mock.patch(idle, -1):
            stream.head()
        self.assertEqual([each.fileno() >= 0 for each in sockets], [1, 0, 0, 0])

    def test_buckets_that_fill_a_given_pool_warn_once(self) -> None:
        async def main(count: int, **options: Any) -> None:
            polls = asyncio.Semaphore(0)

            async def hold(request: httpx.Request) -> None:
                if "live" in request.url.params:
                    polls.release()
                    await asyncio.Event().wait()

            async def follow() -> None:
                bucket = AsyncBucket(server, bucket=self.name, http=http)
                async for _ in bucket.stream(self.stream.name).read(live=True):
                    pass

            hooks = {"request": [hold]}
            async with httpx.AsyncClient(event_hooks=hooks, **options) as http:
                tasks = [asyncio.create_task(follow()) for _ in range(count)]
                for _ in tasks:
                    await polls.acquire()
                for task in tasks:
                    task.cancel()
                await asyncio.wait(tasks)

        small = httpx.Limits(max_connections=3)
        with self.assertNoLogs("ursula"):
            asyncio.run(main(2, limits=small, timeout=None))
        for count in 3, 5:
            with self.assertLogs("ursula") as logs:
                asyncio.run(main(count, limits=small, timeout=None))
            (line,) = logs.output
            self.assertIn("max_connections=None", line)


class Proxies(Case):
    def environment(self, **variables: str) -> None:
        self.enterContext(mock.patch.dict(os.environ, variables, clear=True))

    def test_no_setting_affects_loopback(self) -> None:
        self.environment(ALL_PROXY="socks://127.0.0.1:1", NO_PROXY="[::1],fd00::/8,a:b")
        with Bucket(server, bucket=self.name, on_retry=self.unexpected) as bucket:
            bucket.stream(self.stream.name).head()

    def test_which_servers_are_loopback(self) -> None:
        for host in "LOCALHOST:1", "127.9.9.9", "[::1]:1", "[::ffff:127.0.0.1]":
            self.assertTrue(is_loopback(f"http://{host}/path"), host)
        for host in "localhost.test", "127.0.0.1.test", "10.0.0.1", "[fd00::1]":
            self.assertFalse(is_loopback(f"http://{host}/path"), host)

    def test_errors_name_the_proxy_without_its_password(self) -> None:
        class Refuse(BaseHTTPRequestHandler):
            def do_HEAD(self) -> None:
                self.send_error(407)

            def do_GET(self) -> None:
                """Close the connection without a response."""

            def log_message(self, *_: Any) -> None:
                pass

        proxy = self.enterContext(ThreadingHTTPServer(("127.0.0.1", 0), Refuse))
        threading.Thread(target=proxy.serve_forever, args=[0.01], daemon=True).start()
        self.addCleanup(proxy.shutdown)
        address = f"127.0.0.1:{proxy.server_port}"
        # The server is on loopback too, so that nothing could leave this machine.
        self.enterContext(mock.patch("ursula._clients.is_loopback", return_value=False))
        self.environment(ALL_PROXY=f"http://ann:secret@{address}")
        for http in None, self.enterContext(httpx.Client(timeout=None)):
            bucket = self.enterContext(Bucket(server, retry_for=0, http=http))
            for call, kind in (
                (bucket.stream("s").head, UrsulaError),
                (bucket.stream("s").attrs, UnavailableError),
            ):
                with self.assertRaises(kind) as caught:
                    call()
                self.assertIn(f"proxy http://{address}", str(caught.exception))
                self.assertNotIn("secret", str(caught.exception))

    def test_an_unusable_setting_is_refused_without_its_password(self) -> None:
        self.enterContext(mock.patch("ursula._clients.is_loopback", return_value=False))
        for variables in (
            {"ALL_PROXY": "socks5://ann:secret@127.0.0.1:1"},
            {"ALL_PROXY": "x://ann:secret@127.0.0.1:1"},
            {"ALL_PROXY": "http://ann:secret/@127.0.0.1:1"},
            {"NO_PROXY": "fd00::/8"},
        ):
            self.environment(**variables)
            with (
                Bucket(server, on_retry=self.unexpected) as bucket,
                self.assertRaisesRegex(ValueError, "NO_PROXY") as caught,
            ):
                bucket.stream("s").head()
            shown = traceback.format_exception(caught.exception)
            self.assertNotIn("secret", "".join(shown))


unittest.main(argv=sys.argv[:1])
