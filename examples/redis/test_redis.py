"""Cuts Redis off under its own client library. Run it with: pytest"""

import secrets
from pathlib import Path

import pytest
import redis

PASSWORD = secrets.token_hex()  # every user of the machine can reach a published port


@pytest.fixture
def lab(start_lab, tmp_path):
    (tmp_path / "redis.conf").write_text(f"requirepass {PASSWORD}\nmasterauth {PASSWORD}\n")
    return start_lab(Path(__file__).with_name("lab.yaml"))


def connect(lab, node, timeout=30):
    return redis.Redis.from_url(f"redis://127.0.0.1:{lab.port(node, 6379)}", password=PASSWORD, socket_timeout=timeout)


def test_client_is_cut_off(lab):
    client = connect(lab, "primary", timeout=2)
    client.set("colour", "red")

    lab("cut", "host", "primary")
    with pytest.raises(redis.TimeoutError):
        client.get("colour")

    lab("heal")
    assert client.get("colour") == b"red"


def test_replica_catches_up(lab):
    primary, replica = connect(lab, "primary"), connect(lab, "replica")
    assert primary.wait(1, 20_000) == 1  # the replica has connected
    primary.set("colour", "red")
    assert primary.wait(1, 20_000) == 1

    lab("cut", "primary", "replica")
    primary.set("colour", "blue")
    assert primary.wait(1, 200) == 0
    assert replica.get("colour") == b"red"

    lab("heal")
    assert primary.wait(1, 20_000) == 1
    assert replica.get("colour") == b"blue"
