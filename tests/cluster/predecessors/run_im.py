"""Runs Infrastructure Manager on loopback: run_im.py PORT."""

import runpy
import sys
from pathlib import Path

from IM.config import Config
from IM.connectors.Dummy import DummyCloudConnector


def stay_local(event: str, arguments: tuple) -> None:
    """The Dummy connector gives its machines an address that may be somebody's."""
    if event == "socket.connect" and arguments[1][0] != "127.0.0.1":
        raise ConnectionRefusedError


def launch(*arguments: object, original: object = DummyCloudConnector.launch) -> list:
    """Server N gets the address 192.0.2.N, instead of one that all share."""
    launched = original(*arguments)
    for _, server in launched:
        server.info.systems[0].setValue("net_interface.0.ip", f"192.0.2.{server.im_id}")
    return launched


DummyCloudConnector.launch = launch
sys.addaudithook(stay_local)
Config.REST_ADDRESS, Config.REST_PORT = "127.0.0.1", int(sys.argv.pop())
Config.LOG_FILE, Config.DATA_DB = str(Path("im.log").resolve()), str(Path("im.db").resolve())
Config.VM_INFO_UPDATE_FREQUENCY = 1
runpy.run_module("IM.im_service", run_name="__main__")
