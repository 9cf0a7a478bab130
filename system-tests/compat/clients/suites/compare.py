"""Compares the results of one suite on Apache Kafka and on Plimsoll.

Usage: compare.py KAFKA.results PLIMSOLL.results MINIMUM

Each line of a file is `PASS name`, `FAIL name` or `SKIP name`. The comparison fails if a test that passed on Kafka did not
pass on Plimsoll, or if fewer than MINIMUM passed on Kafka, in which case the suite did not really run.
"""

import sys
from collections import Counter
from pathlib import Path


def read(path: str) -> dict[str, str]:
    """Returns the result of each test. A test with several results passed only if all of them are PASS."""
    results: dict[str, str] = {}
    for line in Path(path).read_text().splitlines():
        result, name = line.split(" ", 1)
        if results.get(name) != "FAIL" and (name not in results or result != "PASS"):
            results[name] = result
    return results


def main(kafka_path: str, plimsoll_path: str, minimum: str) -> int:
    kafka = read(kafka_path)
    plimsoll = read(plimsoll_path)
    for broker, results in [("Kafka", kafka), ("Plimsoll", plimsoll)]:
        counts = Counter(results.values())
        print(f"{broker}: {counts['PASS']} passed, {counts['FAIL']} failed, {counts['SKIP']} skipped")

    for name in sorted(kafka.keys() | plimsoll.keys()):
        theirs = kafka.get(name, "not run")
        ours = plimsoll.get(name, "not run")
        if theirs != ours or theirs == "FAIL":
            print(f"  Kafka {theirs:7}  Plimsoll {ours:7}  {name}")

    passed = [name for name, result in kafka.items() if result == "PASS"]
    if len(passed) < int(minimum):
        print(f"FAILED: {len(passed)} tests passed on Kafka; expected at least {minimum}")
        return 1

    regressions = [name for name in passed if plimsoll.get(name) != "PASS"]
    if regressions:
        print(f"FAILED: {len(regressions)} tests passed on Kafka, but not on Plimsoll")
        return 1
    return 0


if __name__ == "__main__":
    if len(sys.argv) != 4:
        sys.exit(__doc__)
    sys.exit(main(*sys.argv[1:]))
