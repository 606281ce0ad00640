#!/usr/bin/env bash
# Installs the packages into $1/python-packages, for use as PYTHONPATH. A virtual environment could not be moved.
set -euo pipefail
cd "$(dirname "$0")"

python3 -m pip install --quiet --no-compile --target "$1/python-packages" --requirement requirements.txt
