"""Runs the example of docs/guides/testing-your-service.md, which starts its own broker."""

import subprocess
import sys
from pathlib import Path

import pytest


@pytest.mark.timeout(600)  # three tests, each of which starts Python about twelve times
def test_billing_example() -> None:
    example = Path(__file__).resolve().parents[3] / "examples" / "billing-python"
    subprocess.run([sys.executable, "-m", "pytest", "-p", "no:cacheprovider"], cwd=example, check=True)
