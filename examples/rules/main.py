#!/usr/bin/env python3
"""Each instance is a file in the module's folder: replace that with what you manage."""

import subprocess

from kraken_module import Actual, Failed, Instance, Module, Resource


class Files(Resource):
    def observe(self, instance: Instance) -> Actual:
        path = module.data / instance.identity
        try:
            text = path.read_bytes().decode()
        except FileNotFoundError:
            return Actual(exists=False)
        mode = f"{path.stat().st_mode & 0o777:04o}"
        return Actual(exists=True, settings={"text": text, "mode": mode})

    def apply(self, instance: Instance) -> None:
        path, settings = module.data / instance.identity, instance.settings
        if "check" in settings and subprocess.call(["sh", "-c", settings["check"]]) != 0:
            raise Failed("its check has failed")
        if not instance.present:
            path.unlink()
            return
        if "text" in settings or not path.exists():
            path.write_bytes(settings.get("text", "").encode())
        if "mode" in settings:
            path.chmod(int(settings["mode"], 8))


module = Module(Files())
module.run()
