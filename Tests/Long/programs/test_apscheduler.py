"""One scheduler stores a repeating job through one member. A second scheduler finds the job, and runs it before and after the
leader's death."""

from pathlib import Path

import pytest
from apscheduler.jobstores.etcd import EtcdJobStore
from apscheduler.schedulers.background import BackgroundScheduler

from waiting import until


def job(path):
    Path(path).touch()


@pytest.mark.program("APScheduler", "APScheduler")
def test_apscheduler(store, tmp_path, request):
    user, trace = store.user_with_password("apscheduler", "/apscheduler"), tmp_path / "ran"

    def scheduler():
        return BackgroundScheduler(timezone="UTC", jobstores={"default": EtcdJobStore(
            host="127.0.0.1", port=store.survivor.client_port, user=user.name, password=user.password,
            ca_cert=user.ca, cert_cert=user.certificate, cert_key=user.key)})

    first = scheduler()
    first.start(paused=True)
    first.add_job(job, "interval", seconds=1, args=[str(trace)], id="touch", misfire_grace_time=None)
    first.shutdown()
    assert list(store.read("/apscheduler")) == ["/apscheduler/touch"]
    second = scheduler()
    second.start()
    request.addfinalizer(second.shutdown)
    until(trace.exists)

    store.kill_leader()
    # The scheduler may have read the job before the leader died, so only the second run proves that it still reads the store.
    for _ in range(2):
        trace.unlink()
        until(trace.exists)
