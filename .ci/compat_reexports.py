"""Prepares the comparison of `fencepost` and `fencepost_reports` with their release, for `.ci/compat`.

    python3 compat_reexports.py RELEASE_JSON_FOLDER CURRENT_JSON_FOLDER OUTPUT_FOLDER

Some released items are now re-exported from internal crates, and cargo-semver-checks does not follow re-exports
across crates. This script writes pairs of rustdoc JSON files that it can compare, in `release/` and `current/`:

- `fencepost.json` and `fencepost_reports.json`, for the items that stayed.
- `fencepost_systems.json`, for the modules that moved out of `fencepost`.
- `fencepost_findings.json`, for the types of a result, which moved out of `fencepost_reports`.

Those comparisons cannot show that the re-exports exist, so it also writes `released.rs`, a program that imports
every released item through its released path.
"""

import copy
import json
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

Json = dict[str, Any]

MOVED = {"heal", "host", "images", "system"}
# The private modules of the released `fencepost_reports` that defined the types of a result.
RESULT_MODULES = (["error"], ["read", "suite"], ["explain", "suite", "symptoms"])
# `batch::summary` re-exports this function from a private module that moved. The program checks its signature.
SHELL_SOURCE = "crate::quoting::shell"
SHELL_SIGNATURE = "const _: fn(&[String]) -> String = fencepost::batch::summary::shell;"


def root(crate: Json) -> Json:
    module: Json = crate["index"][str(crate["root"])]
    return module


def with_modules(crate: Json, *, moved: bool) -> Json:
    """A copy of the crate that exports only the modules that moved, or only the others."""
    crate = copy.deepcopy(crate)
    module = root(crate)["inner"]["module"]
    module["items"] = [item for item in module["items"] if (crate["index"][str(item)]["name"] in MOVED) == moved]
    for item in crate["index"].values():
        inner = item["inner"]
        if "use" in inner and inner["use"]["source"] == SHELL_SOURCE:
            item["visibility"] = "crate"
    return crate


def result_items(reports: Json, findings: Json) -> set[int]:
    """The ids of the items of the released reports that the crate of findings now exports."""
    exported = {path.split("::")[1] for path in public_paths(findings, root(findings), "")}
    return {
        int(item)
        for item, summary in reports["paths"].items()
        if summary["crate_id"] == 0
        and summary["kind"] not in {"module", "variant"}
        and summary["path"][-1] in exported
        and any(summary["path"][1 : 1 + len(module)] == module for module in RESULT_MODULES)
    }


def only_items(crate: Json, items: set[int]) -> Json:
    """A copy of the crate that exports only these items, from its root."""
    crate = copy.deepcopy(crate)
    root(crate)["inner"]["module"]["items"] = sorted(items)
    return crate


def without_items(crate: Json, items: set[int]) -> Json:
    """A copy of the crate that does not export these items."""
    crate = copy.deepcopy(crate)
    for item in crate["index"].values():
        inner = item["inner"]
        if item["id"] in items or ("use" in inner and inner["use"]["id"] in items):
            item["visibility"] = "crate"
    return crate


def renamed(crate: Json, name: str) -> Json:
    """A copy of the crate whose paths begin with `name`."""
    crate = copy.deepcopy(crate)
    root(crate)["name"] = name
    for summary in crate["paths"].values():
        if summary["crate_id"] == 0:
            summary["path"][0] = name
    return crate


def public_paths(crate: Json, parent: Json, path: str) -> Iterator[str]:
    """The paths of all public items below a module, or of the variants of an enum."""
    # A kind of item without details is a string in the JSON.
    inner = parent["inner"] if isinstance(parent["inner"], dict) else {}
    children = inner.get("module", {}).get("items", []) + inner.get("enum", {}).get("variants", [])
    for child in children:
        item = crate["index"][str(child)]
        if item["visibility"] != "public" and "variant" not in item["inner"]:
            continue
        name = item["name"]
        if reexport := item["inner"].get("use"):
            name = reexport["name"]
            # The index has no items of other crates.
            item = crate["index"].get(str(reexport["id"]))
            if reexport["is_glob"]:
                if item is None:
                    sys.exit(f"{path}: cannot list the items of `{reexport['source']}::*`, which is in another crate")
                yield from public_paths(crate, item, path)
                continue
        yield f"{path}::{name}"
        if item is not None:
            yield from public_paths(crate, item, f"{path}::{name}")


def program(release: Json, reports: Json) -> str:
    paths = sorted(set(public_paths(release, root(release), "fencepost")))
    paths += sorted(set(public_paths(reports, root(reports), "fencepost_reports")))
    if missing := sorted(name for name in MOVED if f"fencepost::{name}" not in paths):
        sys.exit(f"the release's rustdoc JSON lacks the modules {', '.join(missing)}")
    imports = "".join(f"use {path} as _;\n" for path in paths)
    return f"#![allow(unused_imports)]\n{imports}{SHELL_SIGNATURE}\nfn main() {{}}\n"


def main() -> None:
    release_folder, current_folder, output = map(Path, sys.argv[1:])
    release = json.loads((release_folder / "fencepost.json").read_bytes())
    command = json.loads((current_folder / "fencepost.json").read_bytes())
    systems = json.loads((current_folder / "fencepost_systems.json").read_bytes())
    reports = json.loads((release_folder / "fencepost_reports.json").read_bytes())
    findings = json.loads((current_folder / "fencepost_findings.json").read_bytes())
    results = result_items(reports, findings)

    for name, crate in {
        "release/fencepost_reports.json": without_items(reports, results),
        "current/fencepost_reports.json": json.loads((current_folder / "fencepost_reports.json").read_bytes()),
        "release/fencepost_findings.json": only_items(reports, results),
        "current/fencepost_findings.json": renamed(findings, "fencepost_reports"),
        "release/fencepost.json": with_modules(release, moved=False),
        "current/fencepost.json": command,
        "release/fencepost_systems.json": with_modules(release, moved=True),
        "current/fencepost_systems.json": renamed(systems, "fencepost"),
    }.items():
        (output / name).parent.mkdir(parents=True, exist_ok=True)
        (output / name).write_text(json.dumps(crate))
    (output / "released.rs").write_text(program(release, reports))


if __name__ == "__main__":
    main()
