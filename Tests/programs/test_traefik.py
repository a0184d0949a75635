"""It proxies requests along a route from the store, and follows a change of the route after the leader's death."""

import sys
from pathlib import Path

import pytest

from harness import free_port
from waiting import http, until


@pytest.mark.program("Traefik", "traefik")
def test_traefik(store, start):
    user, port = store.user_with_password("traefik", "traefik"), free_port()
    for color in "blue", "green":
        backend = free_port()
        Path(color).mkdir()
        Path(color, "index.html").write_text(color)
        start(color, [sys.executable, "-m", "http.server", "--bind=127.0.0.1", "--directory", color, backend])
        store.put(f"traefik/http/services/{color}/loadBalancer/servers/0/url", f"http://127.0.0.1:{backend}")
    store.put("traefik/http/routers/shop/rule", "PathPrefix(`/`)")
    store.put("traefik/http/routers/shop/service", "blue")
    etcd = {"endpoints": ",".join(store.addresses), "username": user.name, "password": user.password,
            "tls.ca": user.ca, "tls.cert": user.certificate, "tls.key": user.key}
    start("traefik", ["traefik", f"--entryPoints.web.address=127.0.0.1:{port}", "--global.checkNewVersion=false",
                      *(f"--providers.etcd.{name}={value}" for name, value in etcd.items())])
    until(lambda: http("GET", f"http://127.0.0.1:{port}/") == b"blue")

    store.kill_leader()
    store.put("traefik/http/routers/shop/service", "green")
    until(lambda: http("GET", f"http://127.0.0.1:{port}/") == b"green")
