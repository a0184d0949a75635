"""Members whose program can change between two starts, as the image of a container does."""

from harness import SERVER_BINARY, Server, eventually


class Member(Server):
    """Runs `program` with etcd's usual start line."""

    def __init__(self, directory, name, program=SERVER_BINARY):
        directory.mkdir(exist_ok=True)
        super().__init__(directory, name=name)
        self.program = program
        self.peer_url = "http://127.0.0.1:%d" % self.peer_port
        self.cluster = [self]

    @property
    def initial_cluster(self):
        return ",".join("%s=%s" % (member.name, member.peer_url) for member in self.cluster)

    def command(self):
        listed = [] if "--initial-cluster" in self.flags else ["--initial-cluster", self.initial_cluster]
        return [str(self.program), *super().command()[1:], *listed]

    def status(self):
        with self.client() as client:
            return client.call("Maintenance.Status")

    def says(self, text, timeout=20):
        """Waits until the log has this text."""
        return eventually(lambda: text in self.log_text(), timeout)


def members(directory, count, program=SERVER_BINARY):
    made = [Member(directory / ("m%d" % number), "m%d" % number, program) for number in range(1, count + 1)]
    for member in made:
        member.cluster = made
    return made


def start(group):
    for member in group:
        member.spawn()
    for member in group:
        member.wait_ready(30)
    return group
