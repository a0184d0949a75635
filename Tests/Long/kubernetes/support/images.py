"""The images of the lab: ours from `make image`, and those of Kubernetes and etcd, made from packaged programs."""

import dataclasses
import hashlib
import json
import re
import subprocess
import tarfile
import tempfile
from pathlib import Path

from lab import ROOT, WORK

REGISTRY = "lab.invalid"
# kubeadm upgrades from the first to the second. Both tags have the same programs.
KUBERNETES_VERSIONS = ["v1.34.2", "v1.34.3"]
CONTROL_PLANE = ["kube-apiserver", "kube-controller-manager", "kube-scheduler"]
# `kubeadm upgrade` runs `pause -v` as a job, and waits for its end.
PAUSE = ["sh", "-c", '[ "$0" = -v ] || exec sleep infinity']
TOOLS = WORK / "tools/bin"
ETCD = ROOT / ".build-etcd-newest/usr/bin"


@dataclasses.dataclass(frozen=True)
class Image:
    archive: Path
    name_in_archive: str
    repository: str
    tag: str

    @classmethod
    def at(cls, archive, name):
        return cls(archive, name, *name.split(":"))

    @property
    def name(self):
        return f"{self.repository}:{self.tag}"

    def tagged(self, tag):
        return dataclasses.replace(self, tag=tag)


class Images:
    def __init__(self):
        versions = subprocess.check_output([ROOT / ".build-image/bin/moonraft", "version"], text=True)
        version = re.match(r"moonraft ([^,]+),", versions)[1]
        self.moonraft = _ours(f"moonraft-{version}-*.oci.tar")
        self.drop_in = _ours(f"moonraft-etcd-{version}-*.oci.tar")

        etcd_version = subprocess.check_output([ETCD / "etcd", "--version"], text=True).split()[2]
        programs = [ETCD / name for name in ["etcd", "etcdctl", "etcdutl"]]
        self.etcd = _image_of(f"etcd-{etcd_version}", [f"etcd:{etcd_version}-0"], programs)

        # kubeadm also checks for the images of two add-ons that the lab does not run.
        names = [f"{name}:{version}" for name in [*CONTROL_PLANE, "kube-proxy"] for version in KUBERNETES_VERSIONS]
        self.kubernetes = [
            _image_of("control-plane", [*names, "coredns:v1.12.1"], [TOOLS / name for name in CONTROL_PLANE]),
            _image_of("pause", ["pause:3.10.1"], [Path("/bin/sh"), Path("/bin/sleep")], entrypoint=PAUSE),
        ]


def _ours(pattern):
    (archive,) = (ROOT / "dist").glob(pattern)
    with tarfile.open(archive) as files:
        (manifest,) = json.load(files.extractfile("index.json"))["manifests"]
    return Image.at(archive, manifest["annotations"]["org.opencontainers.image.ref.name"])


def _image_of(title, names, programs, entrypoint=None):
    """Writes an archive in Docker's format, once. It has one layer without compression, which is quick to import."""
    image = Image.at(WORK / f"images/{title}.tar", f"{REGISTRY}/{names[0]}")
    if image.archive.exists():
        return image
    image.archive.parent.mkdir(exist_ok=True)
    with tempfile.TemporaryDirectory(dir=WORK) as directory:
        directory = Path(directory)
        with tarfile.open(directory / "layer.tar", "w", dereference=True) as layer:
            for program in programs:
                layer.add(program, f"usr/local/bin/{program.name}")
            for library in _libraries_of(programs):
                layer.add(library)
        with open(directory / "layer.tar", "rb") as layer:
            digest = hashlib.file_digest(layer, "sha256").hexdigest()
        (directory / "config.json").write_text(json.dumps({
            "architecture": subprocess.check_output(["dpkg", "--print-architecture"], text=True).strip(),
            "os": "linux",
            "config": {"Env": ["PATH=/usr/local/bin"], "Entrypoint": entrypoint},
            "rootfs": {"type": "layers", "diff_ids": [f"sha256:{digest}"]}}))
        (directory / "manifest.json").write_text(json.dumps([
            {"Config": "config.json", "Layers": ["layer.tar"], "RepoTags": [f"{REGISTRY}/{name}" for name in names]}]))
        subprocess.check_call(["tar", "-cf", "image.tar", "manifest.json", "config.json", "layer.tar"], cwd=directory)
        (directory / "image.tar").rename(image.archive)
    return image


def _libraries_of(programs):
    # The programs of Kubernetes have no library, but need the loader. ldd does not say so, hence the shell.
    listing = subprocess.run(["ldd", "/bin/sh", *programs], capture_output=True, text=True).stdout
    return sorted(set(re.findall(r"(/\S+) \(0x", listing)))
