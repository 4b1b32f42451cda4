"""Writes the fixture for own slots and the causes of decisions, which data format 11 adds.

    python3 make_format_11.py BINARY ARCHIVE

The archive has what that of make_format_10.py has. In this format the suspended key `acme` has an own slot, and the
decisions of the layout have their cause.
"""

import sys
from pathlib import Path

from make_format_2 import write_archive
from make_format_10 import fill

if __name__ == "__main__":
    if len(sys.argv) != 3:
        sys.exit(__doc__)
    write_archive(fill, Path(sys.argv[1]).resolve(), Path(sys.argv[2]))
