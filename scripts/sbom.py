#!/usr/bin/env python3
"""Prints the software bill of materials of a build as CycloneDX, after that project's own validator has accepted it.

    sbom.py VERSION PROGRAM...

It lists every Swift package that the build has resolved, the Swift runtime, the C libraries of which these contain a copy, the
chart library of the console, LMDB, and the Debian package of every library that the programs load.
Swift packages that only tests use are listed too. Each component has its licences, and one without any is an error.
"""

import json
import re
import subprocess
import sys
from pathlib import Path

from cyclonedx.model import AttachedText
from cyclonedx.model.bom import Bom
from cyclonedx.model.component import Component, ComponentType
from cyclonedx.model.license import DisjunctiveLicense, LicenseExpression
from cyclonedx.output.json import JsonV1Dot6
from cyclonedx.schema import SchemaVersion
from cyclonedx.validation.json import JsonStrictValidator
from packageurl import PackageURL

ROOT = Path(__file__).resolve().parent.parent
CHECKOUTS = ROOT / ".build-release/checkouts"
#: Debian packages of which the programs contain a copy.
EMBEDDED = ["libjs-dygraphs", "liblmdb0"]
SWIFT_LICENCE = "Apache-2.0 WITH Swift-exception"


def output(*command):
    return subprocess.run(command, check=True, capture_output=True, text=True).stdout


def library(purl, licence):
    return Component(type=ComponentType.LIBRARY, name=purl.name, version=purl.version, purl=purl, bom_ref=str(purl),
                     licenses=[licence])


def licence_in(directory):
    """Recognises the licences that the present dependencies have. Somebody must read any other."""
    text = " ".join(word for path in directory.glob("LICENSE*") for word in path.read_text().split())
    if "Apache License Version 2.0" in text:
        return LicenseExpression(SWIFT_LICENCE if "Runtime Library Exception" in text else "Apache-2.0")
    if "licensed under the MIT License" in text:
        return LicenseExpression("MIT")
    sys.exit("%s has no known licence" % directory)


def debian_licence(package):
    """Debian has no identifiers of SPDX, and many packages only have prose. So this has the whole file."""
    path = Path("/usr/share/doc", package, "copyright")
    if not path.exists():
        sys.exit("%s is missing" % path)
    text = path.read_text(errors="replace")
    names = sorted(set(re.findall(r"^License: *(\S.*?) *$", text, re.MULTILINE))) if text.startswith("Format:") else []
    return DisjunctiveLicense(name=", ".join(names) or "the copyright file of " + package, text=AttachedText(content=text))


def swift_packages():
    for pin in json.loads((ROOT / "Package.resolved").read_text())["pins"]:
        namespace, name = pin["location"].removeprefix("https://").removesuffix(".git").rsplit("/", 1)
        yield library(PackageURL("swift", namespace, name, pin["state"]["version"]), licence_in(CHECKOUTS / name))
    version = re.search(r"Swift version (\S+)", output("swift", "--version"))[1]
    yield library(PackageURL("github", "swiftlang", "swift", "swift-%s-RELEASE" % version), LicenseExpression(SWIFT_LICENCE))


def vendored_libraries():
    """Scanners know these by their own names, not by those of the Swift packages that contain them."""
    def find(pattern, path):
        return ".".join(re.findall(pattern, path.read_text())) or sys.exit("%s names no version" % path)

    directory = CHECKOUTS / "swift-nio/Sources/CNIOLLHTTP"
    version = find(r"#define LLHTTP_VERSION_\w+ (\d+)", directory / "include/c_nio_llhttp.h")
    yield library(PackageURL("github", "nodejs", "llhttp", "v" + version), licence_in(directory))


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
        yield library(PackageURL("deb", "debian", name, version, {"arch": architecture}), debian_licence(name))


def main(version, *programs):
    bom = Bom()
    bom.metadata.component = Component(type=ComponentType.APPLICATION, name="moonraft", version=version, bom_ref="moonraft",
                                       licenses=[licence_in(ROOT)])
    bom.components.update([*swift_packages(), *vendored_libraries(), *debian_packages(programs)])
    bom.register_dependency(bom.metadata.component, bom.components)
    text = JsonV1Dot6(bom).output_as_string(indent=2)
    if problem := JsonStrictValidator(SchemaVersion.V1_6).validate_str(text):
        sys.exit("the bill of materials is not valid: %s" % problem)
    print(text)


if __name__ == "__main__":
    main(*sys.argv[1:])
