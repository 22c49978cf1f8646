"""Gives each test its own lab. Copy this file beside your tests."""

import contextlib
import json
import subprocess
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest


class Lab:
    def __init__(self, name: str) -> None:
        self.name = name

    def __call__(self, *args: str) -> str:
        """Runs a command of weave lab, and returns its output."""
        return subprocess.check_output(["weave", "lab", "--name", self.name, *args], text=True, errors="replace")

    def port(self, node: str, port: int, protocol: str = "tcp") -> int:
        """Returns the port of 127.0.0.1 that leads to a node's port."""
        nodes = json.loads(self("status", "--json"))["nodes"]
        ports = {(n["name"], p["port"], p["protocol"]): p["host_port"] for n in nodes for p in n.get("ports", [])}
        assert (node, port, protocol) in ports, f"{node} does not publish {port}/{protocol}: add it to the node's ports"
        return ports[node, port, protocol]


@contextlib.contextmanager
def running(topology: Path, directory: Path) -> Iterator[Lab]:
    # --json prints a line when the lab is ready. cat ends the lab when its input closes, even if pytest is killed.
    command = ["weave", "lab", "--file", str(Path(topology).resolve()), "--json", "--", "cat"]
    with subprocess.Popen(command, cwd=directory, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as process:
        status = process.stdout.readline()
        assert status, "the lab did not start"
        lab = Lab(json.loads(status)["name"])
        yield lab
        print(lab("logs"))  # pytest shows them if the test has failed
    assert process.returncode == 0, "the lab has failed"


@pytest.fixture
def start_lab(tmp_path: Path) -> Iterator[Callable[[Path], Lab]]:
    """Starts the lab of a topology file in tmp_path, so that the nodes see the files there."""
    with contextlib.ExitStack() as labs:
        yield lambda topology: labs.enter_context(running(topology, tmp_path))
