"""Installs a release into a cached folder of its own, and builds its adapter. Nothing is installed system-wide."""

import hashlib
import os
import re
import shlex
import shutil
import subprocess
from collections.abc import Callable
from pathlib import Path

from .catalog import Release
from .timed_run import KITS

# Many of the releases are years old, and do not run on the current Python.
RELEASES_PYTHON = "3.11"


class InstallError(Exception):
    """A release could not be installed, or its adapter could not be built."""


def call(*command: str | Path, cwd: Path | None = None, **variables: str) -> str:
    try:
        done = subprocess.run(command, cwd=cwd, env=os.environ | variables, capture_output=True, text=True, check=False)
    except OSError as error:
        raise InstallError(f"cannot run {command[0]}: {error.strerror}") from error
    if done.returncode:
        raise InstallError(f"`{shlex.join(map(str, command))[:200]}` failed:\n{(done.stderr.strip() or done.stdout)[-2000:]}")
    return done.stdout


def cached(release: Release, cache: Path, install: Callable[[Release, Path], None]) -> Path:
    """The folder with the release's packages. An installation that was interrupted is started again."""
    digest = hashlib.sha256(repr((release.requirement, release.pins, release.python)).encode()).hexdigest()
    folder = cache / (re.sub(r"[^\w.]+", "-", release.requirement) + f"-{digest[:8]}")
    if not (folder / "installed").exists():
        shutil.rmtree(folder, ignore_errors=True)
        folder.mkdir(parents=True)
        install(release, folder)
        (folder / "installed").touch()
    return folder


def install_from_pypi(release: Release, folder: Path) -> None:
    call(f"python{release.python or RELEASES_PYTHON}", "-m", "venv", folder)
    call(folder / "bin/python", "-m", "pip", "install", "--quiet", release.requirement, *release.pins)


def unpack_from_debian(release: Release, folder: Path) -> None:
    """Unpacks the package and all Java, Go, Node and PHP libraries that it depends on. This needs no root."""
    # With an empty status file, apt also lists the dependencies that this machine already has.
    options = ["--simulate", "--no-install-recommends", "-o", "Dir::State::status=/dev/null"]
    plan = call("apt-get", "install", *options, release.requirement, *release.pins)
    packages = re.findall(r"^Inst ((?:golang|node|php)-\S+|\S+-java) \((\S+)", plan, re.MULTILINE)
    call("apt-get", "download", *(f"{name}={version}" for name, version in packages), cwd=folder)
    for archive in sorted(folder.glob("*.deb")):
        call("dpkg-deb", "--extract", archive, folder)
        archive.unlink()


def install_from_maven(release: Release, folder: Path) -> None:
    entry = "<dependency><groupId>{}</groupId><artifactId>{}</artifactId><version>{}</version></dependency>"
    dependencies = "".join(entry.format(*name.split(":"), version) for name, version in release.packages)
    (folder / "pom.xml").write_text(
        "<project><modelVersion>4.0.0</modelVersion><groupId>gallery</groupId><artifactId>adapter</artifactId>"
        f"<version>1</version><dependencies>{dependencies}</dependencies></project>"
    )
    goal = "org.apache.maven.plugins:maven-dependency-plugin:3.11.0:copy-dependencies"
    call("mvn", "-q", "-B", goal, "-DoutputDirectory=jars", cwd=folder)


def install_from_npm(release: Release, folder: Path) -> None:
    wanted = (f"{name}@{version}" for name, version in release.packages)
    call("npm", "install", "--prefix", folder, "--ignore-scripts", "--no-audit", "--no-fund", *wanted)


def install_go_modules(release: Release, folder: Path) -> None:
    call("go", "mod", "init", "adapter", cwd=folder)
    call("go", "get", *(f"{name}@{version}" for name, version in release.packages), cwd=folder)


def build_go_module(adapter: Path, folder: Path) -> list[str]:
    call("go", "mod", "edit", "-require=fencepost@v0.0.0", f"-replace=fencepost={KITS / 'go'}", cwd=folder)
    shutil.copy(adapter, folder / "main.go")
    call("go", "build", "-mod=mod", "-o", adapter.stem, ".", cwd=folder)
    return [str(folder / adapter.stem)]


def build_java(release: Release, adapter: Path, folder: Path) -> list[str]:
    jars = [jar for pattern in release.jars for jar in sorted(folder.glob(f"usr/share/java/{pattern}.jar"))]
    jars += sorted(folder.glob("jars/*.jar"))
    classes = folder / "classes"
    class_path = os.pathsep.join(map(str, [classes, *jars]))
    call("javac", "-cp", class_path, "-d", classes, KITS / "java/Fencepost.java", adapter)
    return ["java", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-Xms16m", "-cp", class_path, adapter.stem]


def build_go(adapter: Path, folder: Path) -> list[str]:
    go_path, program = folder / "usr/share/gocode", folder / adapter.stem
    shutil.copytree(KITS / "go", go_path / "src/fencepost", dirs_exist_ok=True)
    call("go", "build", "-o", program, adapter, GO111MODULE="off", GOPATH=str(go_path))
    return [str(program)]


def build_rust(release: Release, adapter: Path, cache: Path) -> list[str]:
    """Only the release itself is pinned. All adapters share one target folder."""
    manifest, target = cache / release.id / "Cargo.toml", cache / "cargo"
    manifest.parent.mkdir(parents=True, exist_ok=True)
    crates = [pin.split("=", 1) for pin in (release.requirement.replace("=", "=="), *release.pins)]
    manifest.write_text(
        f'workspace = {{}}\npackage = {{ name = "{adapter.stem}", edition = "2024" }}\n'
        f'bin = [{{ name = "{adapter.stem}", path = "{adapter}" }}]\nprofile.dev.debug = false\n[dependencies]\n'
        f'fencepost-worker = {{ path = "{KITS / "rust"}", features = ["tokio"] }}\n'
        + "".join(f'{name} = "{version}"\n' for name, version in crates)
    )
    features = ",".join(release.features)
    call("cargo", "build", "--manifest-path", manifest, "--target-dir", target, "--features", features)
    return [str(target / "debug" / adapter.stem)]


def prepare_worker(release: Release, cache: Path) -> list[str]:
    """Installs the release unless it is cached, and returns the command line of its worker."""
    if (adapter := release.adapter) is None:
        if not re.search(rf"(?<![\d.]){re.escape(release.version)}\b", found := call(*release.probe)):
            raise InstallError(f"{release.requirement} is needed, but the PATH has {found.strip()}")
        return list(release.args)
    match adapter.suffix:
        case ".py":
            command = [str(cached(release, cache, install_from_pypi) / "bin/python"), str(adapter)]
        case ".java":
            install = install_from_maven if release.registry else unpack_from_debian
            command = build_java(release, adapter, cached(release, cache, install))
        case ".go" if release.registry:
            command = build_go_module(adapter, cached(release, cache, install_go_modules))
        case ".go":
            command = build_go(adapter, cached(release, cache, unpack_from_debian))
        case ".rs":
            command = build_rust(release, adapter, cache)
        case ".cjs" if release.registry:
            command = [f"NODE_PATH={cached(release, cache, install_from_npm)}/node_modules", "node", str(adapter)]
        case ".cjs":
            folder = cached(release, cache, unpack_from_debian)
            command = [f"NODE_PATH={folder}/usr/share/nodejs", f"TMPDIR={folder}", "node", str(adapter)]
        case ".php":
            folder = cached(release, cache, unpack_from_debian)
            command = ["php", "-d", f"include_path='{folder}/usr/share/php'", str(adapter)]
        case _:
            raise InstallError(f"{adapter.name} is not a Python, Java, Go, Rust, Node or PHP file")
    return [*command, *release.args]
