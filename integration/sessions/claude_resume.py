"""Runs the guide's ask with the real Claude Agent SDK and a mock model.

Each turn has an empty disk. The argument is a URL that kills a node.
"""

import asyncio
import importlib
import json
import os
import sys
import tempfile
import threading
import uuid
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any

import httpx

WORDS = "apple", "banana", "cherry"


class Model(BaseHTTPRequestHandler):
    """Answers with those of WORDS that its prompt has."""

    def do_POST(self) -> None:
        request = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        prompt = json.dumps(request.get("messages"))
        text = " ".join(word.upper() for word in WORDS if f"say {word}" in prompt)
        usage = {"input_tokens": 1, "output_tokens": 1}
        message = {"id": f"msg_{uuid.uuid4().hex}", "type": "message", "usage": usage}
        events: dict[str, dict[str, Any]] = {
            "message_start": {
                "message": {**message, "role": "assistant", "model": "m", "content": []}
            },
            "content_block_start": {
                "index": 0,
                "content_block": {"type": "text", "text": ""},
            },
            "content_block_delta": {
                "index": 0,
                "delta": {"type": "text_delta", "text": text},
            },
            "content_block_stop": {"index": 0},
            "message_delta": {"delta": {"stop_reason": "end_turn"}, "usage": usage},
            "message_stop": {},
        }
        self.send_response(200)
        self.send_header("Content-Type", "text/event-stream")
        self.end_headers()
        for name, fields in events.items():
            data = json.dumps({"type": name, **fields})
            self.wfile.write(f"event: {name}\ndata: {data}\n\n".encode())

    def log_message(self, *_: object) -> None:
        pass


async def main() -> None:
    guide = importlib.import_module("claude_agent")

    async def turn(word: str, session_id: str | None) -> Any:
        with tempfile.TemporaryDirectory(ignore_cleanup_errors=True) as disk:
            os.environ.update(HOME=disk, CLAUDE_CONFIG_DIR=disk)
            return await guide.ask(f"say {word}", session_id)

    session_id, answer = await turn("apple", None)
    assert answer == "APPLE", answer
    async with httpx.AsyncClient(timeout=None) as http:
        (await http.post(sys.argv[1])).raise_for_status()
    await turn("banana", session_id)
    _, answer = await turn("cherry", session_id)
    assert answer == "APPLE BANANA CHERRY", answer
    assert list(await guide.titles()) == [session_id]


model = ThreadingHTTPServer(("127.0.0.1", 0), Model)
threading.Thread(target=model.serve_forever, daemon=True).start()
url = f"http://127.0.0.1:{model.server_port}"
os.environ.update(ANTHROPIC_BASE_URL=url, ANTHROPIC_API_KEY="mock")
# The mock also receives, and refuses, whatever the program would send to other hosts.
os.environ.update(HTTP_PROXY=url, HTTPS_PROXY=url, NO_PROXY="127.0.0.1")
asyncio.run(main())
