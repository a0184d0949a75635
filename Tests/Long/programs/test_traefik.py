"""It proxies requests along a route from the store, and follows a change of the route after the leader's death. Its
policy pack accepts a sample of each type of option, and rejects a misspelled key, which stops all updates when it is forced."""

import sys
from pathlib import Path

import pytest

import packs
from harness import free_port
from waiting import http, until

PACK = "traefik"
OPTIONS = {
    "http/routers/admin/rule": '(Host(`admin.test`) || Host("root.test")) && !Method(`PUT`)', "http/routers/admin/service": "blue",
    "http/routers/admin/entrypoints/0": "web", "http/routers/admin/middlewares": "auth,zip", "http/routers/admin/priority": "100",
    "http/middlewares/auth/basicAuth/users/0": "admin:{SHA}secret-hash", "http/middlewares/zip/compress": "true",
    "http/services/blue/loadBalancer/passHostHeader": "False", "http/services/blue/loadBalancer/responseForwarding/flushInterval": "1m1.5s",
}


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
    for key, value in OPTIONS.items():
        store.put("traefik/" + key, value)
    etcd = {"endpoints": ",".join(store.addresses), "username": user.name, "password": user.password,
            "tls.ca": user.ca, "tls.cert": user.certificate, "tls.key": user.key}
    start("traefik", ["traefik", f"--entryPoints.web.address=127.0.0.1:{port}", "--global.checkNewVersion=false",
                      *(f"--providers.etcd.{name}={value}" for name, value in etcd.items())])
    until(lambda: http("GET", f"http://127.0.0.1:{port}/") == b"blue")
    with pytest.raises(OSError, match="401"):
        http("GET", f"http://127.0.0.1:{port}/", headers={"Host": "admin.test"})

    store.stage_accidents()
    assert http("GET", f"http://127.0.0.1:{port}/") == b"blue"
    until(lambda: store.objects().items() >= {("router", ""): 2, ("service", ""): 2, ("middleware", ""): 2}.items())
    assert "basicAuth/users/0" in store.audit() and "secret-hash" not in store.audit()
    with store.overriding() as root:
        packs.put(packs.ROUTER + "servise", "green")(root)
    until(lambda: "field not found, node: servise" in Path("traefik.log").read_text())
    with store.survivor.client() as root:
        packs.delete(packs.ROUTER + "servise")(root)
        assert packs.delete_prefix("traefik/http/routers/admin/")(root).deleted == 5

    store.kill_leader()
    store.put("traefik/http/routers/shop/service", "green")
    until(lambda: http("GET", f"http://127.0.0.1:{port}/") == b"green")
