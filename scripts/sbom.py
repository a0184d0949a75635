#!/usr/bin/env python3
"""Prints the software bill of materials of a build as CycloneDX, after that project's own validator has accepted it.

    sbom.py VERSION PROGRAM...

It lists every Swift package that the build has resolved, the Swift runtime, the C libraries of which these contain a copy, the
chart library of the console, LMDB, and the Debian package of every library that the programs load.
Swift packages that only tests use are listed too.
"""

import json
import re
import subprocess
import sys
from pathlib import Path

from cyclonedx.model.bom import Bom
from cyclonedx.model.component import Component, ComponentType
from cyclonedx.output.json import JsonV1Dot6
from cyclonedx.schema import SchemaVersion
from cyclonedx.validation.json import JsonStrictValidator
from packageurl import PackageURL

ROOT = Path(__file__).resolve().parent.parent
#: Debian packages of which the programs contain a copy.
EMBEDDED = ["libjs-dygraphs", "liblmdb0"]


def output(*command):
    return subprocess.run(command, check=True, capture_output=True, text=True).stdout


def library(purl):
    return Component(type=ComponentType.LIBRARY, name=purl.name, version=purl.version, purl=purl, bom_ref=str(purl))


def swift_packages():
    for pin in json.loads((ROOT / "Package.resolved").read_text())["pins"]:
        namespace, name = pin["location"].removeprefix("https://").removesuffix(".git").rsplit("/", 1)
        yield library(PackageURL("swift", namespace, name, pin["state"]["version"]))
    version = re.search(r"Swift version (\S+)", output("swift", "--version"))[1]
    yield library(PackageURL("github", "swiftlang", "swift", "swift-%s-RELEASE" % version))


def vendored_libraries():
    """Scanners know these by their own names, not by those of the Swift packages that contain them."""
    def find(pattern, path):
        return ".".join(re.findall(pattern, path.read_text())) or sys.exit("%s names no version" % path)

    checkouts = ROOT / ".build-release/checkouts"
    header = checkouts / "swift-nio/Sources/CNIOLLHTTP/include/c_nio_llhttp.h"
    yield library(PackageURL("github", "nodejs", "llhttp", "v" + find(r"#define LLHTTP_VERSION_\w+ (\d+)", header)))


def owner(path):
    """dpkg knows a library below /lib or below /usr/lib."""
    file = str(Path(path).resolve())
    for name in (file, file.removeprefix("/usr")):
        found = subprocess.run(["dpkg-query", "--search", name], capture_output=True, text=True)
        if found.returncode == 0:
            return found.stdout.splitlines()[-1].rsplit(": ", 1)[0]
    sys.exit("no Debian package has the library " + path)


def debian_packages(programs):
    libraries = set(re.findall(r"(/\S+) \(0x", output("ldd", *programs)))
    names = sorted({owner(path) for path in libraries}.union(EMBEDDED))
    for line in output("dpkg-query", "--show", "--showformat", "${Package} ${Version} ${Architecture}\n", *names).splitlines():
        name, version, architecture = line.split()
        yield library(PackageURL("deb", "debian", name, version, {"arch": architecture}))


def main(version, *programs):
    bom = Bom()
    bom.metadata.component = Component(type=ComponentType.APPLICATION, name="moonraft", version=version, bom_ref="moonraft")
    bom.components.update([*swift_packages(), *vendored_libraries(), *debian_packages(programs)])
    bom.register_dependency(bom.metadata.component, bom.components)
    text = JsonV1Dot6(bom).output_as_string(indent=2)
    if problem := JsonStrictValidator(SchemaVersion.V1_6).validate_str(text):
        sys.exit("the bill of materials is not valid: %s" % problem)
    print(text)


if __name__ == "__main__":
    main(*sys.argv[1:])
