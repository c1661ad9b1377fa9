"""Prints the incompatible changes between two versions of the package ursula, one on each line.

Usage: python.py OLD_SRC NEW_SRC
"""

import sys

import griffe


def load(directory: str) -> griffe.Object | griffe.Alias:
    return griffe.load("ursula", search_paths=[directory], allow_inspection=False)


def main(old: str, new: str) -> None:
    for change in griffe.find_breaking_changes(load(old), load(new)):
        # docs/reference/compatibility.md lets defaults change.
        if change.kind is not griffe.BreakageKind.PARAMETER_CHANGED_DEFAULT:
            values = (change.old_value, change.new_value)
            names = {v.name for v in values if isinstance(v, griffe.Parameter)}
            parameter = "".join(f"({name})" for name in names)
            print(f"{change.obj.path}{parameter}: {change.kind.value}")


if __name__ == "__main__":
    main(*sys.argv[1:])
