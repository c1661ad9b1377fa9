#!/usr/bin/env python3
"""Stands in for the program that both Claude Agent SDKs start, and runs one turn.

The prompt is a JSON object with the session's ID, its project key and the turn's entries.
"""

import json
import os
import sys
from pathlib import Path
from typing import Any


def emit(**message: object) -> None:
    print(json.dumps(message), flush=True)


def run_turn(turn: dict[str, Any]) -> None:
    projects = Path(os.environ["CLAUDE_CONFIG_DIR"], "projects")
    transcript = projects / turn["project"] / f"{turn['session']}.jsonl"
    transcript.parent.mkdir(parents=True, exist_ok=True)
    with transcript.open("a") as file:
        file.writelines(json.dumps(entry) + "\n" for entry in turn["entries"])
    emit(type="transcript_mirror", filePath=str(transcript), entries=turn["entries"])
    emit(
        type="result",
        subtype="success",
        result="answer",
        session_id=turn["session"],
        is_error=False,
        num_turns=1,
        duration_ms=1,
        duration_api_ms=1,
    )


def main() -> None:
    for line in sys.stdin:
        message = json.loads(line)
        if message["type"] == "control_request":
            response = {"subtype": "success", "request_id": message["request_id"]}
            emit(type="control_response", response={**response, "response": {}})
        elif message["type"] == "user":
            content = message["message"]["content"]
            prompt = content if isinstance(content, str) else content[0]["text"]
            run_turn(json.loads(prompt))


main()
