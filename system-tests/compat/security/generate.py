"""Prints the cases as JSON. Each varies one property of a configuration or a peer that is admitted."""

import os
import tempfile

import chains
import jaas
import rules
import stores
import tokens
from cases import Cases


def main() -> None:
    with tempfile.TemporaryDirectory() as directory:
        os.chdir(directory)
        cases = Cases()
        for group in (chains, stores, rules, tokens, jaas):
            group.add(cases)
        print(cases.json())


if __name__ == "__main__":
    main()
