"""slow_import.py SCRIPT [ARGUMENT...]: uses 2 s of processor time, as large imports do, and then runs SCRIPT."""

import runpy
import sys
from time import process_time

IMPORT_SECONDS = 2.0

if __name__ == "__main__":
    while process_time() < IMPORT_SECONDS:
        continue
    del sys.argv[0]
    runpy.run_path(sys.argv[0], run_name="__main__")
