"""Cuts off the leader of three replicas. Run it with: pytest test_partition.py"""

import json, subprocess, time
import pytest

NODES = ["n1", "n2", "n3"]

@pytest.fixture
def lab():
    """Gives each test its own lab. cat ends the lab when its input closes, even if pytest is killed."""
    start = ["weave", "lab", "--nodes", "3", "--json", "--", "cat"]
    with subprocess.Popen(start, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as process:
        prefix = ["weave", "lab", "--name", json.loads(process.stdout.readline())["name"]]
        replicas = [subprocess.Popen([*prefix, "exec", node, "replica", *NODES]) for node in NODES]
        yield lambda *args, check=True: subprocess.run([*prefix, *args], check=check, stdout=subprocess.PIPE, text=True)
    for replica in replicas:
        replica.wait()

def eventually(attempt):
    deadline = time.monotonic() + 30
    while not (result := attempt()):
        assert time.monotonic() < deadline, "timed out"
        time.sleep(0.1)
    return result

def test_partition(lab):
    def curl(node, *args):
        return lab("exec", "tester", "curl", "-fs", *args, f"http://{node}/", check=False)

    def write(value, nodes):
        return next((node for node in nodes if curl(node, "-d", value).returncode == 0), None)

    old = eventually(lambda: write("first", NODES))

    lab("cut", old)
    eventually(lambda: write("second", set(NODES) - {old}))
    assert not write("third", [old])
    assert json.loads(lab("status", "--json").stdout)["dropped"]["cut"] > 0

    lab("heal")
    for node in NODES:
        eventually(lambda: {"first", "second"} <= set(curl(node).stdout.split()))
