"""Ansible's local connection, with the environment of a task sent over standard input.

Ansible writes the variables into the command line, which every user can read and sudo logs.
"""

import shlex

from ansible.plugins.connection import local

DOCUMENTATION = local.DOCUMENTATION

# A shell reads no further than the line, so the module gets the rest of the input.
READ_EXPORTS = 'read -r kraken_exports && eval "$kraken_exports" &&'
DEFINE_NEWLINE = 'kraken_nl=$(echo; echo .); kraken_nl=${kraken_nl%.}; '


class Connection(local.Connection):
    def __init__(self, *args, **kwargs):
        super().__init__(*args, **kwargs)
        self._exports = b""
        self._shell.env_prefix = self._env_prefix

    def _env_prefix(self, /, **variables):
        if not variables:
            return ""
        words = " ".join(shlex.quote(f"{name}={value}") for name, value in variables.items())
        line = DEFINE_NEWLINE + "export " + words.replace("\n", "'\"$kraken_nl\"'") + "\n"
        self._exports = line.encode()
        return READ_EXPORTS

    def exec_command(self, cmd, in_data=None, sudoable=True):
        if READ_EXPORTS in cmd:
            in_data = self._exports + (in_data or b"")
        return super().exec_command(cmd, in_data=in_data, sudoable=sudoable)
