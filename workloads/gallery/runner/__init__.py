"""Installs the gallery's releases, runs `fencepost test` on each, and formats the results."""

from pathlib import Path

GALLERY = Path(__file__).resolve().parent.parent
REPOSITORY = GALLERY.parent.parent
