"""The scenarios of availability.py.

Each is a function that gets a `Trial`, and runs once for each server. Its assertions show that the fault has happened. They
do not judge the server: the shares of the calls do that.
"""

from verdict import Scenario

SCENARIOS = {}


def scenario(**properties):
    def register(play):
        SCENARIOS[play.__name__] = Scenario(play, **properties)
        return play
    return register
