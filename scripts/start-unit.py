#!/usr/bin/env python3
"""Starts a unit's own command in another root, as systemd would, for tests where no systemd runs.

    start-unit.py ROOT UNIT

Takes the user, the directory, the variables, the umask and the limit of files from the unit. A unit of Type=notify goes on in
the background: prints its process id and the seconds until it was ready. Others run to their end.
"""

import os
import re
import resource
import shlex
import socket
import subprocess
import sys
import time
from pathlib import Path

root, unit = Path(sys.argv[1]).resolve(), sys.argv[2]
text = next(path for path in (root / "usr/lib/systemd/system" / unit, root / "lib/systemd/system" / unit)
            if path.exists()).read_text()
settings = dict(re.findall(r"^(\w+)=(.*)$", text, re.M))
user = next(line.split(":") for line in (root / "etc/passwd").read_text().split("\n")
            if line.startswith(settings["User"] + ":"))
uid, gid = int(user[2]), int(user[3])

environment = {"PATH": "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin"}
variables = root / settings.get("EnvironmentFile", "-").lstrip("-/")
if variables.is_file():
    environment.update(re.findall(r"^(\w+)=(.*)$", variables.read_text(), re.M))

notified = None
if settings["Type"] == "notify":
    notified = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
    path = root / "run/notify"
    path.unlink(missing_ok=True)
    notified.bind(str(path))
    path.chmod(0o777)
    notified.settimeout(60)
    environment["NOTIFY_SOCKET"] = "/run/notify"


def become_service():
    if "LimitNOFILE" in settings:
        limit = min(int(settings["LimitNOFILE"]), resource.getrlimit(resource.RLIMIT_NOFILE)[1])
        resource.setrlimit(resource.RLIMIT_NOFILE, (limit, limit))
    os.chroot(root)
    os.chdir(settings.get("WorkingDirectory", "/"))
    os.setgroups([])
    os.setgid(gid)
    os.setuid(uid)
    os.umask(int(settings.get("UMask", "022"), 8))


log = open(root / "var/log" / (unit + ".log"), "ab")
begun = time.monotonic()
process = subprocess.Popen(shlex.split(settings["ExecStart"]), env=environment, preexec_fn=become_service,
                           stdin=subprocess.DEVNULL, stdout=log, stderr=log, start_new_session=True)
if notified is None:
    code = process.wait()
else:
    try:
        code = None if b"READY=1" in notified.recv(4096) else 1
    except TimeoutError:
        code = "not ready after 60 s"
if code:
    sys.exit("%s: %s\n%s" % (unit, code, Path(log.name).read_text()))
if notified:
    print(process.pid, "%.3f" % (time.monotonic() - begun))
