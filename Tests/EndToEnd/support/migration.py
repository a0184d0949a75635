"""Runs `moonctl migrate`."""

from harness import moonctl_binary, run


def migrate(target, source, *flags, check=True):
    return run([moonctl_binary(), "--endpoints", target, "migrate", "--from", source, *flags], check=check, timeout=120)
