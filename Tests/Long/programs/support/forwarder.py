"""A stable address in front of a cluster, like that of a load balancer."""

import itertools
import socket
import threading
from contextlib import suppress

from harness import free_port


def end(connection):
    """Unlike `close`, this also wakes the thread that waits for the socket."""
    with suppress(OSError):
        connection.shutdown(socket.SHUT_RDWR)


class Forwarder:
    """Passes each TCP connection on to the next member that accepts it.

    `before_sending` is called before each chunk goes to a member, and ends the connection if it raises an OSError.
    """

    def __init__(self, addresses, before_sending=None):
        self.addresses, self.before_sending = addresses, before_sending
        self.listener = socket.create_server(("127.0.0.1", free_port()))
        self.address = "127.0.0.1:%d" % self.listener.getsockname()[1]
        self.clients, self.lock = set(), threading.Lock()
        threading.Thread(target=self.accept, daemon=True).start()

    def lead_to(self, addresses):
        """Also ends all connections."""
        with self.lock:
            self.addresses = addresses
            for client in self.clients:
                end(client)

    def close(self):
        end(self.listener)
        self.lead_to([])

    def accept(self):
        with self.listener, suppress(OSError):
            for turn in itertools.count():
                threading.Thread(target=self.serve, args=(self.listener.accept()[0], turn), daemon=True).start()

    def serve(self, client, turn):
        with self.lock:
            self.clients.add(client)
            addresses = self.addresses
        for index in range(len(addresses)):
            with suppress(OSError), socket.create_connection(addresses[(turn + index) % len(addresses)].split(":")) as member:
                responses = threading.Thread(target=self.copy, args=(member, client), daemon=True)
                responses.start()
                self.copy(client, member, self.before_sending)
                responses.join()
                break
        with self.lock, client:
            self.clients.remove(client)

    @staticmethod
    def copy(source, target, before_sending=None):
        with suppress(OSError):
            target.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            while chunk := source.recv(1 << 16):
                if before_sending:
                    before_sending()
                target.sendall(chunk)
        end(source)
        end(target)
