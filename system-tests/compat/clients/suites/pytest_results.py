"""A pytest plugin that appends `PASS name`, `FAIL name` or `SKIP name` to a file for each test."""

from collections.abc import Generator

import pytest

WORDS = {"passed": "PASS", "failed": "FAIL", "skipped": "SKIP"}


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--results", required=True, help="the file to append the results to")


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(item: pytest.Item) -> Generator[None, pytest.TestReport, pytest.TestReport]:
    report = yield

    # A setup or teardown counts only if it does not pass.
    if report.when == "call" or not report.passed:
        with open(item.config.getoption("--results"), "a") as results:
            print(WORDS[report.outcome], f"{item.path.stem}/{item.name}", file=results)
    return report
