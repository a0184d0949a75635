"""A proxy that keeps one gRPC request back, as a member does that hangs, and delivers it when the test says so."""

import select
import socket
import threading

from harness import eventually, free_port

HEADERS, END_STREAM = 1, 1


class DelayingProxy:
    """The client loses the connection of the held request. Its other connections, and new ones, work."""

    def __init__(self, address):
        host, port = address.split(":")
        self.upstream, self.wanted, self.held = (host, int(port)), None, None
        self.listener = socket.create_server(("127.0.0.1", free_port()))
        self.address = "127.0.0.1:%d" % self.listener.getsockname()[1]
        threading.Thread(target=self.accept, daemon=True).start()

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.listener.shutdown(socket.SHUT_RDWR)
        self.listener.close()

    def hold(self, part):
        """Holds the next request that contains these bytes."""
        self.wanted, self.held = part, None

    def wait_until_held(self):
        eventually(lambda: self.held, 60)

    def deliver(self):
        """Returns when the server has responded."""
        server, request, responses = self.held
        earlier = len(responses)
        server.sendall(request)
        eventually(lambda: len(responses) > earlier, 30)
        server.shutdown(socket.SHUT_RDWR)

    def accept(self):
        while True:
            try:
                client, _ = self.listener.accept()
            except OSError:
                return
            threading.Thread(target=self.forward_requests, args=(client,), daemon=True).start()

    def forward_requests(self, client):
        with client:
            try:
                server, responses = socket.create_connection(self.upstream), []
                for end in (client, server):
                    end.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                threading.Thread(target=self.forward_responses, args=(server, client, responses), daemon=True).start()
                while data := client.recv(1 << 16):
                    if self.wanted and self.wanted in data:
                        self.wanted = None
                        # The end of the request may follow in another packet.
                        while select.select([client], [], [], 0.1)[0] and (more := client.recv(1 << 16)):
                            data += more
                        self.held = (server, data, responses)
                        return client.shutdown(socket.SHUT_RDWR)
                    server.sendall(data)
                server.shutdown(socket.SHUT_RDWR)
            except OSError:
                pass

    @staticmethod
    def forward_responses(server, client, responses):
        """Notes the stream of each response that ends."""
        with server, server.makefile("rb") as frames:
            try:
                while len(head := frames.read(9)) == 9:
                    frame = head + frames.read(int.from_bytes(head[:3], "big"))
                    if head[3] == HEADERS and head[4] & END_STREAM:
                        responses.append(head[5:])
                    try:
                        client.sendall(frame)
                    except OSError:
                        pass
            except OSError:
                pass
