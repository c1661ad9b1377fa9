"""Runs the script in the first argument with eager tasks in each asyncio.run."""

import asyncio
import runpy
import sys
from functools import partial
from unittest import mock


def eager_loop() -> asyncio.AbstractEventLoop:
    loop = asyncio.new_event_loop()
    loop.set_task_factory(asyncio.eager_task_factory)
    return loop


del sys.argv[0]
with mock.patch("asyncio.run", partial(asyncio.run, loop_factory=eager_loop)):
    runpy.run_path(sys.argv[0], run_name="__main__")
