"""A client that does the same thing while a test looks at its effect."""

import threading
from contextlib import contextmanager

import grpc


@contextmanager
def repeating(step, pause=0.0):
    """Runs a step again and again on a thread."""
    done = threading.Event()

    def loop():
        while not done.wait(pause):
            try:
                step()
            except grpc.RpcError:
                pass

    thread = threading.Thread(target=loop)
    thread.start()
    try:
        yield
    finally:
        done.set()
        thread.join()
