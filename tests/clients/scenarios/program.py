"""A whole program under test, with its input and output."""

from pathlib import Path

from tests.harktest import processes
from tests.harktest.options import OPTIONS
from tests.harktest.processes import Command
from tests.harktest.threads import in_background
from tests.harktest.waiting import expect, until

from .scene import Scene


class Program:
    def __init__(self, scene: Scene, command: Command, directory: Path | None = None) -> None:
        """Starts a command with the shared cluster as HARK_SERVER."""
        self.lines: list[str] = []
        self._checked = 0
        self._log = scene.world.directory / f"{scene.name()}.log"
        place = f"--chdir={directory or scene.world.directory}"
        self.process = processes.start(["env", place, f"HARK_SERVER={scene.servers}", *command], self._log, piped=True)
        scene.callback(processes.kill, self.process)
        self._reader = in_background(self._read)

    def send(self, line: str) -> None:
        print(line, file=self.process.stdin, flush=True)

    def prints(self, line: str) -> None:
        """Checks the next line of output."""
        until(f"the program prints {line}", lambda: len(self.lines) > self._checked or self._reader.done())
        expect(self.lines[self._checked :][:1], [line], f"the output, after the errors {self._errors()}")
        self._checked += 1

    def ends(self, status: int = 0) -> Program:
        """Closes the input, and waits for the end."""
        assert self.process.stdin
        self.process.stdin.close()
        self._reader.result(OPTIONS.deadline)
        expect(self.process.wait(OPTIONS.deadline), status, f"the status, after {self.lines[-40:]} and {self._errors()}")
        return self

    def _read(self) -> None:
        for line in self.process.stdout or []:
            self.lines.append(line.removesuffix("\n"))

    def _errors(self) -> list[str]:
        return self._log.read_text().splitlines()[-8:]
