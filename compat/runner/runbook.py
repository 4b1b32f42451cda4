"""Runs the commands of docs/upstream.md in their order, and compares what they print with the page."""

import os
import re
import shlex
import subprocess
from collections.abc import Mapping
from dataclasses import dataclass

from .errors import Failure

PAGE = os.path.join(os.path.dirname(os.path.abspath(__file__)), "..", "..", "docs", "upstream.md")
# A block of one command, and the block of its output if the page has one.
_STEP = re.compile(r"```sh\n(.*?)\n```\n(?:\n```text\n(.*?)\n```)?", re.DOTALL)
# Counts and times differ from run to run.
_FIGURE = re.compile(r"\d[\d,]*(\.\d+)?( (ms|s|min|h)\b)?")
COMMAND_SECONDS = 120


@dataclass
class Step:
    """A command of the page, and the lines that the page shows of its output."""

    command: str
    shown: list[str]

    def lacking(self, printed: str) -> list[str]:
        """Returns the shown lines that are not in `printed`, apart from their figures."""
        lines = _FIGURE.sub("N", printed).splitlines()
        return [line for line in self.shown if _FIGURE.sub("N", line) not in lines]


class Runbook:
    """The steps that are left. `names` replaces the page's addresses, group and topic."""

    def __init__(self, binary: str, names: Mapping[str, str], environment: Mapping[str, str]) -> None:
        with open(PAGE, encoding="utf-8") as page:
            text = re.sub("|".join(map(re.escape, names)), lambda name: names[name[0]], page.read())
        self.steps = [
            Step(command, [line for line in shown.splitlines() if line != "..."])
            for command, shown in _STEP.findall(text)
        ]
        self._binary, self._environment = binary, {**os.environ, **environment}

    def take(self, words: str) -> Step:
        """Returns the next step, whose command must begin with `anabranch` and these words."""
        step = self.steps.pop(0)
        if not step.command.startswith(f"anabranch {words}"):
            raise Failure(f"the runbook has `{step.command}` where `anabranch {words}` is due")
        return step

    def output(self, step: Step) -> str:
        """Runs a step's command, which must succeed, and returns what it printed."""
        command = [self._binary, *shlex.split(step.command)[1:]]
        done = subprocess.run(
            command, env=self._environment, capture_output=True, text=True, timeout=COMMAND_SECONDS
        )
        if done.returncode != 0:
            raise Failure(f"`{step.command}` ended with {done.returncode}: {done.stdout}{done.stderr}")
        return done.stdout

    def run(self, words: str) -> None:
        """Runs the next step once. It must print what the page shows."""
        step = self.take(words)
        printed = self.output(step)
        if lacking := step.lacking(printed):
            raise Failure(f"`{step.command}` did not print {lacking}, but:\n{printed}")
