"""What must hold for a member of this release that has opened a fixture."""

from answers import ask
from content import accepts
from releases import built
from sole_member import logged_in

from harness import eventually, failure

MIGRATING, MIGRATED = "migrating the database", "migrated the database"


def assert_answers(member, number, expected):
    """The member answers as the release of that format did."""
    found = ask(member, built(number))
    assert found.keys() == expected.keys()
    for subject in expected:
        assert found[subject] == expected[subject], "%s: %s instead of %s" % (subject, found[subject], expected[subject])


def assert_plugins_work(member, number, expected):
    """The active set guards the keys of its round. This writes, so it follows `assert_answers`."""
    last = expected["active set"]
    with logged_in(member) as root:
        assert "protected from deletion" in failure(root.delete, b"/kept/%d/key" % last)[1]
        root.put(b"/kept/%d/new" % last)
        if built(number).has_indexes:
            eventually(lambda: accepts(root.put, b"/people/%d/bob" % last, b'{"mail": "bob@example.org"}'), 60)
            assert root.prefix(b"/mail/%d/" % last).count == 2
            assert "in use" in failure(root.put, b"/people/%d/eve" % last, b'{"mail": "ada@example.org"}')[1]
        assert not root.call("Maintenance.Alarm").alarms


def assert_whole(member, number, expected):
    assert_answers(member, number, expected)
    assert_plugins_work(member, number, expected)
