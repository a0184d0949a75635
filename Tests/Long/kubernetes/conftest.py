"""The fixtures of the tests with Kubernetes. README.md describes them."""

import pytest

from cluster import Cluster
from images import Images
from lab import Lab, kernel_settings


def pytest_addoption(parser):
    parser.addoption("--keep-lab", action="store_true", help="leave the lab running, and reuse the `cluster` in it")


@pytest.fixture(scope="session")
def images():
    return Images()


@pytest.fixture(scope="module")
def guarded_lab(request):
    before = kernel_settings()
    lab = Lab()
    with lab.lock():
        yield lab
        if not request.config.getoption("--keep-lab"):
            lab.down()
    assert kernel_settings() == before, "a kubelet has changed the settings of this computer's kernel"


@pytest.fixture(scope="module")
def lab(guarded_lab):
    guarded_lab.up()
    return guarded_lab


@pytest.fixture(scope="module")
def cluster(request, guarded_lab, images):
    lab = guarded_lab
    cluster = Cluster(lab, images)
    reusable = lab.machine(1).directory / "reusable"
    if not (request.config.getoption("--keep-lab") and lab.machine(1).is_running and reusable.exists()):
        lab.up()
        cluster.init(store=images.drop_in)
        reusable.touch()
    cluster.node.load(images.moonraft)
    return cluster
