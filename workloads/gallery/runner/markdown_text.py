"""Markdown for the tables of the gallery and the benchmark."""

from collections.abc import Iterable, Sequence


def table(header: Sequence[str], rows: Iterable[Sequence[object]]) -> str:
    return "\n".join("| " + " | ".join(map(str, row)) + " |" for row in [header, ["---"] * len(header), *rows])


def report_link(url: str) -> str:
    """A short link to an issue, a pull request or a commit, such as `[kazoo#732](...)`."""
    *_, repository, kind, number = url.rstrip("/").split("/")
    label = f"{repository}@{number[:7]}" if kind == "commit" else f"{repository}#{number}"
    return f"[{label}]({url})"
