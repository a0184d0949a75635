"""A headless Chromium, driven by its debugging protocol over a pipe."""

import base64
import fcntl
import json
import mimetypes
import os
import select
import shutil
import subprocess
import time
from pathlib import Path

CHROMIUM = shutil.which("chromium") or shutil.which("chromium-browser") or shutil.which("google-chrome")

#: These flags halve the CPU time of a test. The browser draws no toolbar, runs no services, and keeps one process for all pages.
LEAN = [
    "--kiosk", "--disable-extensions", "--disable-component-update", "--disable-sync", "--disable-default-apps",
    "--disable-component-extensions-with-background-pages", "--disable-site-isolation-trials", "--disable-software-rasterizer",
    "--disable-features=BackForwardCache,SpareRendererForSitePerProcess,RenderDocument,ProactivelySwapBrowsingInstance,"
    "WebUIOmniboxPopup,WebUIOmniboxAimPopup,InitialWebUI,WebUIReloadButton,Translate,OptimizationHints"]

#: Returns the middle of an element that can be clicked. The next click sets `isHit`, or is swallowed if it misses.
AIM = """selector => {
  const target = document.querySelector(selector);
  if (!target || !target.getClientRects().length || target.disabled) return null;
  removeEventListener("click", window.guard, true);
  window.isHit = false;
  window.guard = (event) => {
    window.isHit = event.target.closest(selector) !== null;
    if (window.isHit) return;
    event.preventDefault();
    event.stopPropagation();
  };
  addEventListener("click", window.guard, { capture: true, once: true });
  target.scrollIntoView({ block: "center", behavior: "instant" });
  const box = target.getBoundingClientRect();
  return [box.x + box.width / 2, box.y + box.height / 2];
}"""


def install_certificates(profile, authority, identity):
    """Fills the browser's certificate store, and lets it choose the client certificate without a dialog."""
    (profile / ".pki/nssdb").mkdir(parents=True)
    store, bundle = "sql:%s/.pki/nssdb" % profile, str(profile / "identity.p12")
    authority.openssl("pkcs12", "-export", "-in", identity[0], "-inkey", identity[1], "-out", bundle, "-passout", "pass:")
    for command in (["certutil", "-N", "--empty-password"], ["pk12util", "-i", bundle, "-W", ""],
                    ["certutil", "-A", "-n", "authority", "-t", "C,,", "-i", authority.path("ca.crt")]):
        subprocess.run([*command, "-d", store], check=True, capture_output=True)
    (profile / "Default").mkdir(exist_ok=True)
    choice = {"auto_select_certificate": {"https://127.0.0.1:*,*": {"setting": {"filters": [{}]}}}}
    (profile / "Default/Preferences").write_text(json.dumps({"profile": {"content_settings": {"exceptions": choice}}}))


class Browser:
    """One page. Scripts run in it with `run`; `wait` runs one until its result is true."""

    def __init__(self, profile, width=1400, height=1000, flags=(), certificates=None):
        """`certificates` is an authority to trust, and the files of a client certificate to show."""
        if certificates:
            install_certificates(Path(profile), *certificates)
        to_browser, self._input = os.pipe()
        self._output, from_browser = os.pipe()

        def connect():
            # The protocol expects the numbers 3 and 4, which the pipes may have themselves the other way round.
            pipes = [fcntl.fcntl(pipe, fcntl.F_DUPFD, 100) for pipe in (to_browser, from_browser)]
            for number, pipe in enumerate(pipes, 3):
                os.dup2(pipe, number)

        self.process = subprocess.Popen(
            [CHROMIUM, "--headless=new", "--no-sandbox", "--disable-gpu", "--disable-dev-shm-usage", "--no-first-run",
             "--disable-background-networking", "--remote-debugging-pipe", "--user-data-dir=%s" % profile,
             *LEAN, *flags, "about:blank"],
            preexec_fn=connect, close_fds=False, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL,
            env=dict(os.environ, HOME=str(profile)), start_new_session=True)
        os.close(to_browser)
        os.close(from_browser)
        self._buffer, self._number, self._session = b"", 0, None
        #: Errors of scripts, rejections by the Content-Security-Policy, and failed requests.
        self.complaints = []
        #: Serves requests whose address has this text from a directory, to try pages without a build.
        self.pages = None
        target = self.send("Target.createTarget", url="about:blank")["targetId"]
        self._session = self.send("Target.attachToTarget", targetId=target, flatten=True)["sessionId"]
        for domain in ("Page", "Runtime", "Log"):
            self.send(domain + ".enable")
        self.resize(width, height)

    def _post(self, method, **parameters):
        self._number += 1
        message = {"id": self._number, "method": method, "params": parameters}
        if self._session:
            message["sessionId"] = self._session
        os.write(self._input, json.dumps(message).encode() + b"\0")

    def send(self, method, timeout=60, **parameters):
        self._post(method, **parameters)
        deadline, number = time.monotonic() + timeout, self._number
        while True:
            answer = self._next(deadline)
            if answer.get("id") == number:
                assert "error" not in answer, "%s: %s" % (method, answer["error"])
                return answer["result"]
            self._take(answer)

    def _next(self, deadline):
        while b"\0" not in self._buffer:
            ready, _, _ = select.select([self._output], [], [], max(0, deadline - time.monotonic()))
            assert ready, "the browser does not answer"
            received = os.read(self._output, 1 << 20)
            assert received, "the browser has ended"
            self._buffer += received
        message, self._buffer = self._buffer.split(b"\0", 1)
        return json.loads(message)

    def _take(self, event):
        parameters = event.get("params", {})
        if event.get("method") == "Runtime.exceptionThrown":
            details = parameters["exceptionDetails"]
            self.complaints.append(details.get("exception", {}).get("description") or details["text"])
        elif event.get("method") == "Log.entryAdded" and parameters["entry"]["level"] == "error":
            self.complaints.append("%(text)s %(url)s" % dict({"url": ""}, **parameters["entry"]))
        elif event.get("method") == "Page.javascriptDialogOpening":
            # The question before a page with unsaved text is left.
            self._post("Page.handleJavaScriptDialog", accept=True)
        elif event.get("method") == "Fetch.requestPaused":
            self._answer(parameters)

    # -- Pages

    def serve_from(self, directory, mark="/console/"):
        """Takes the pages from a directory instead of the server."""
        self.pages = Path(directory)
        self.send("Fetch.enable", patterns=[{"urlPattern": "*%s*" % mark, "requestStage": "Response"}])

    def _answer(self, paused):
        name = paused["request"]["url"].split("/console/")[1].split("#")[0].split("?")[0] or "index.html"
        body = base64.b64encode((self.pages / name).read_bytes()).decode()
        headers = {"Content-Type": mimetypes.guess_type(name)[0] + "; charset=utf-8",
                   "Content-Security-Policy": "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; "
                                              "connect-src 'self'"}
        self._post("Fetch.fulfillRequest", requestId=paused["requestId"], responseCode=200, body=body,
                   responseHeaders=[{"name": name, "value": value} for name, value in headers.items()])

    def open(self, url):
        self.send("Page.navigate", url=url)
        self.wait("document.readyState === 'complete'")

    def resize(self, width, height=1000):
        self.send("Emulation.setDeviceMetricsOverride", width=width, height=height, deviceScaleFactor=1,
                  mobile=False)
        # They would take part of the width, as they do on few screens.
        self.send("Emulation.setScrollbarsHidden", hidden=True)

    def use_dark_colours(self, is_dark=True):
        self.send("Emulation.setEmulatedMedia",
                  features=[{"name": "prefers-color-scheme", "value": "dark" if is_dark else "light"}])

    def picture(self, path, whole=True):
        picture = self.send("Page.captureScreenshot", captureBeyondViewport=whole)
        Path(path).write_bytes(base64.b64decode(picture["data"]))

    # -- Scripts and input

    def run(self, script):
        answer = self.send("Runtime.evaluate", expression=script, awaitPromise=True, returnByValue=True)
        if "exceptionDetails" in answer:
            raise AssertionError("%s: %s" % (script, answer["result"].get("description")))
        return answer["result"].get("value")

    def wait(self, script, timeout=20):
        deadline = time.monotonic() + timeout
        while True:
            try:
                result = self.run(script)
            except AssertionError as error:
                result, reason = None, error
            else:
                reason = script
            if result:
                return result
            if time.monotonic() > deadline:
                raise AssertionError("%s\n%s\n%s" % (reason, self.text(), self.complaints))
            time.sleep(0.05)

    def text(self):
        """What the page shows."""
        return self.run("document.body.innerText")

    def wait_text(self, text, within="body", timeout=20):
        return self.wait("document.querySelector(%s).innerText.includes(%s)" % (json.dumps(within), json.dumps(text)),
                         timeout)

    def click(self, selector, attempts=5):
        """Clicks in the middle of an element with the mouse, as a person would. The page can move between the aim and
        the click. Such a click has no effect, and another one follows."""
        for _ in range(attempts):
            x, y = self.wait("(%s)(%s)" % (AIM, json.dumps(selector)))
            for kind in ("mousePressed", "mouseReleased"):
                self.send("Input.dispatchMouseEvent", type=kind, x=x, y=y, button="left", clickCount=1)
            if self.run("window.isHit"):
                return
        raise AssertionError("%d clicks missed %s\n%s" % (attempts, selector, self.text()))

    def type(self, selector, text):
        """Replaces the text of a field."""
        self.run("(e => { e.focus(); e.select() })(document.querySelector(%s))" % json.dumps(selector))
        self.send("Input.insertText", text=text)

    def press(self, key, code=None, **more):
        text = {"Enter": "\r"}.get(key, "")
        number = {"Tab": 9, "Enter": 13, "Escape": 27}.get(key, 0)
        for kind in ("keyDown", "keyUp"):
            self.send("Input.dispatchKeyEvent", type=kind, key=key, code=code or key, windowsVirtualKeyCode=number,
                      **({"text": text} if text and kind == "keyDown" else {}), **more)

    def close(self):
        try:
            os.killpg(self.process.pid, 9)
        except ProcessLookupError:
            pass
        self.process.wait()
        os.close(self._input)
        os.close(self._output)

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.close()
