"""Members whose program can change between two starts, as the image of a container does."""

from harness import SERVER_BINARY, Server, eventually


class Member(Server):
    """Runs `program` with etcd's usual start line."""

    def __init__(self, directory, name, program=SERVER_BINARY):
        directory.mkdir(exist_ok=True)
        super().__init__(directory, name=name, program=program)

    def says(self, text, timeout=20):
        """Waits until the log has this text."""
        return eventually(lambda: text in self.log_text(), timeout)


def members(directory, count, program=SERVER_BINARY):
    made = [Member(directory / ("m%d" % number), "m%d" % number, program) for number in range(1, count + 1)]
    for member in made:
        member.initial_members = made
    return made
