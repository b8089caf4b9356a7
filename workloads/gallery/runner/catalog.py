"""The entries of libraries.toml and pairs/pairs.toml."""

import hashlib
import re
import tomllib
from collections.abc import Callable
from dataclasses import dataclass
from fnmatch import fnmatchcase
from pathlib import Path
from typing import Any


class CatalogError(Exception):
    """An entry is incomplete or malformed."""


@dataclass(frozen=True)
class Release:
    """One version of a library, with everything that is needed to test it."""

    id: str
    requirement: str
    """`NAME==VERSION` from PyPI for a Python adapter, or else `NAME=VERSION` of a crate, Debian package or program.
    With the prefix `maven:`, `go:` or `npm:`, it comes from that registry."""
    pins: tuple[str, ...]
    system: str
    adapter: Path | None
    """A command that is the lock needs none."""
    args: tuple[str, ...] = ()
    python: str = ""
    """The interpreter's version, if the release cannot run on the gallery's default."""
    jars: tuple[str, ...] = ()
    features: tuple[str, ...] = ()
    probe: tuple[str, ...] = ()

    @property
    def registry(self) -> str:
        prefix = self.requirement.partition(":")[0]
        return prefix if prefix in ("maven", "go", "npm") else ""

    @property
    def packages(self) -> list[tuple[str, str]]:
        """The name and version of the release and its pins, if it comes from one of those registries."""
        wanted = (self.requirement.removeprefix(f"{self.registry}:"), *self.pins)
        return [(name, version) for name, _, version in (each.partition("=") for each in wanted)]

    @property
    def version(self) -> str:
        version = self.requirement.rpartition("=")[2]
        if self.registry:
            return version.removeprefix("v")
        is_debian = "==" not in self.requirement
        return re.sub(r"^\d+:|(\+dfsg)?-[^-]*$", "", version) if is_debian else version

    def fingerprint(self) -> str:
        """Changes if the entry or its adapter changes, which makes a saved result obsolete."""
        entry = repr((self.requirement, self.pins, self.system, self.args, self.python, self.jars, self.features))
        return hashlib.sha256(entry.encode() + (self.adapter.read_bytes() if self.adapter else b"")).hexdigest()


@dataclass(frozen=True)
class Library:
    name: str
    release: Release
    title: str = ""
    section: str = ""
    """The anchor of the section of README.md that describes the library's findings."""


@dataclass(frozen=True)
class Pair:
    name: str
    buggy: Release
    fixed: Release
    report: str
    bug: str
    cases: list[str]
    check: str = ""
    library: str = ""
    note: str = ""

    @property
    def releases(self) -> tuple[Release, ...]:
        return (self.buggy, self.fixed)

    def is_reported_bug(self, case: str, check: str) -> bool:
        """Whether a failure of `check` in `case` is the reported bug. A check such as `a` also covers `a.b`."""
        check_matches = not self.check or f"{check}.".startswith(f"{self.check}.")
        return check_matches and any(fnmatchcase(case, pattern) for pattern in self.cases)


def take_releases(fields: dict[str, Any], folder: Path, ids: dict[str, str]) -> list[Release]:
    """Removes the keys that describe releases from `fields`. `ids` maps each requirement's key to a release id."""
    adapter = None if "probe" in fields else (folder / fields.pop("adapter")).resolve()
    if adapter and not adapter.is_file():
        raise ValueError(f"the adapter {adapter} does not exist")
    pins, args, *rest = (tuple(fields.pop(key, ())) for key in ("pins", "args", "jars", "features", "probe"))
    system, python = fields.pop("system"), fields.pop("python", "")
    releases = [Release(id, fields.pop(key), pins, system, adapter, args, python, *rest) for key, id in ids.items()]
    pattern = r"[^=<>~]+==[^=*]+" if adapter and adapter.suffix == ".py" else r"[^=]+=[^=]+"
    for release in releases:
        if not re.fullmatch(pattern, release.requirement):
            raise ValueError(f"{release.requirement!r} does not name one version")
    return releases


def parse_library(fields: dict[str, Any], folder: Path) -> Library:
    [release] = take_releases(fields, folder, {"requirement": fields["name"]})
    return Library(release=release, **fields)


def parse_pair(fields: dict[str, Any], folder: Path) -> Pair:
    buggy, fixed = take_releases(fields, folder, {key: f"{fields['name']}.{key}" for key in ("buggy", "fixed")})
    return Pair(buggy=buggy, fixed=fixed, **fields)


def read_entries[Entry](file: Path, kind: str, parse: Callable[[dict[str, Any], Path], Entry]) -> list[Entry]:
    try:
        tables = tomllib.loads(file.read_text()).get(kind, [])
    except (OSError, tomllib.TOMLDecodeError) as error:
        raise CatalogError(f"{file}: {error}") from error
    entries, names = [], set()
    for number, fields in enumerate(tables, 1):
        name = fields.get("name", number)
        try:
            if name in names:
                raise ValueError("the name is used twice")
            names.add(name)
            entries.append(parse(fields, file.parent))
        except KeyError as error:
            raise CatalogError(f"{file}: {kind} {name}: the key {error} is missing") from error
        except (TypeError, ValueError) as error:
            raise CatalogError(f"{file}: {kind} {name}: {error}") from error
    return entries


def read_libraries(file: Path) -> list[Library]:
    return read_entries(file, "library", parse_library)


def read_pairs(file: Path) -> list[Pair]:
    return read_entries(file, "pair", parse_pair)
