"""Copies of the checker's crates, and their test programs."""

import json
import re
import subprocess
import sys
from pathlib import Path

import schema
from listing import PACKAGES, ROOT, WORK, Memory, say

PROFILE = b"""[profile.dev]
debug = false
opt-level = 1
lto = "off"
[profile.dev.package.zstd-sys]
opt-level = 0
"""


def sources():
    """A workspace of the checker's crates alone, with nothing in it that depends on where it is."""
    paths = [*ROOT.glob("checker/**/*"), *ROOT.glob("docs/**/*.md")]
    files = {str(p.relative_to(ROOT)): p.read_bytes() for p in paths if p.is_file() and p.suffix != ".proptest-regressions"}
    files = {name: text.replace(b'env!("CARGO_MANIFEST_DIR")', b'"."') for name, text in files.items()}
    manifest = (ROOT / "Cargo.toml").read_bytes()
    shared = manifest[manifest.index(b"[workspace.package]") : manifest.index(b"[profile")]
    files["Cargo.toml"] = b'[workspace]\nresolver = "3"\nmembers = ["checker"]\n' + shared + PROFILE
    files["Cargo.lock"] = (ROOT / "Cargo.lock").read_bytes()
    files["checker/Cargo.toml"] = re.sub(rb"(?m)^criterion.*\n", b"", files["checker/Cargo.toml"])
    return files


def write(tree, files):
    """Touches only what changed, so that cargo builds only that."""
    for path in list(tree.glob("checker/**/*")):
        if path.is_file() and str(path.relative_to(tree)) not in files:
            path.unlink()
    for name, text in files.items():
        path = tree / name
        if not path.exists() or path.read_bytes() != text:
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_bytes(text)


def cargo(tree, files):
    """The compiler's errors, and the test programs by name: (executable, folder to run it in, its first source file)."""
    write(tree, files)
    command = ["cargo", "test", "--no-run", "--tests", *PACKAGES, "--message-format=json", "--target-dir", WORK / "tree/target"]
    done = subprocess.run(command, cwd=tree, capture_output=True, text=True)
    errors, programs = [], {}
    for line in map(json.loads, done.stdout.splitlines()):
        if line["reason"] == "compiler-message" and line["message"]["level"] == "error" and line["message"]["spans"]:
            errors.append(line["message"])
        elif line.get("executable"):
            folder, first = Path(line["manifest_path"]).parent, Path(line["target"]["src_path"]).relative_to(tree)
            programs[f"{folder.name}/{line['target']['name']}"] = line["executable"], folder, ROOT / first
    if done.returncode and not errors:
        sys.exit(done.stderr)
    return errors, programs


def together(mutants):
    """The test programs with all mutants in them, and the mutants that are not: unviable, or to be built apart."""
    plain = sources()
    plain["checker/history/src/switch.rs"] = Path(__file__).with_name("switch.rs").read_bytes()
    for lib in ("checker/src/lib.rs", "checker/history/src/lib.rs"):
        plain[lib] = b"#![allow(warnings)] " + plain[lib]
    plain["checker/history/src/lib.rs"] += b"pub mod switch;\n"
    without, reasons = Memory("without"), Memory("errors")
    while True:
        files, spans = dict(plain), {}
        for file in {m.file for m in mutants}:
            files[file], spans[file] = schema.instrument(plain[file], [m for m in mutants if m.file == file], without)
        errors, programs = cargo(WORK / "tree", files)
        if not errors:
            # Only now: a mistake in the source itself must not be remembered against the mutants that repeat it.
            without.save()
            reasons.save()
            return programs, without
        blamed = [(*found, error["message"]) for error in errors if (found := schema.blame(error, spans))]
        if not blamed:
            sys.exit("".join(dict.fromkeys(error["rendered"] for error in errors)))
        for m, why, message in [b for b in blamed if b[1] == schema.UNVIABLE] or blamed:
            without[m.number], reasons[m.key] = why, message
        say(f"{len(without)} mutants do not compile behind a switch; building without them")


def apart(m):
    """The test programs with this one change really made, not optimized; None if that does not compile."""
    files = sources()
    for crate in (b"checker", b"history", b"testkit"):
        files["Cargo.toml"] += b"[profile.dev.package.fencepost-%s]\nopt-level = 0\n" % crate
    files[m.file] = m.applied(files[m.file])
    errors, programs = cargo(WORK / "apart", files)
    return None if errors else programs
