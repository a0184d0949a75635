"""Opens the console in a browser."""

from contextlib import contextmanager

from accounts import password


@contextmanager
def blank_page(browser):
    browser.resize(1400)
    browser.open("about:blank")
    # Only now, because the page before may have complained about a server that has ended since.
    browser.complaints.clear()
    yield browser
    assert browser.complaints == []


def show(page, view):
    page.click("header nav a[href='#%s']" % view)
    page.wait("!document.getElementById('%s').hidden" % view)


def sign_in(page, name, secret=None):
    page.wait("!document.getElementById('login').hidden")
    page.type("#login [name=user]", name)
    page.type("#login [name=password]", secret or password(name))
    page.press("Enter")
