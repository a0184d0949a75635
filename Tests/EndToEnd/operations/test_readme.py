"""A browser that watches the console during the tour of the quickstart sees what the page promises."""

import pytest

from browser import CHROMIUM, Browser
from tour import Tour

pytestmark = [pytest.mark.moonraft, pytest.mark.skipif(CHROMIUM is None, reason="needs Chromium")]


def test_the_console_shows_the_plugin_and_its_rejection(tmp_path):
    with Tour(tmp_path) as tour, Browser(tmp_path / "profile") as page:
        page.open(tour.console)
        page.wait_text("No plugin is loaded.", "#loaded")
        tour.follow()
        page.wait_text("guard", "#loaded")
        page.wait_text("frozen until Monday", "#decisions")
        assert page.complaints == []
