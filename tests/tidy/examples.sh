#!/usr/bin/env bash
# Lints and type-checks the Python and Java examples. go.sh and shellcheck cover the others.
set -euo pipefail
cd "$(dirname "$0")/../.."

tools=$(tests/tools/install.sh examples | tail -n 1)
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cd docs/examples

export PYTHONPATH=$tools/python-packages
"$PYTHONPATH/bin/ruff" format --quiet --no-cache --diff python
"$PYTHONPATH/bin/ruff" check --quiet --no-cache --extend-select ANN,B,I,UP python
python3 -m mypy --strict --no-error-summary --cache-dir "$work/mypy" python

# The classfile and path warnings concern only jetcd's dependencies.
javac -Xlint:all,-classfile,-path -Werror -proc:none -cp "$tools/jetcd-jars/*" -d "$work" java/*.java
java -cp "$tools/checkstyle-jars/*" -Dorg.checkstyle.google.severity=error \
  com.puppycrawl.tools.checkstyle.Main -c /google_checks.xml java/*.java
