#!/usr/bin/env bash
# Lints and type-checks all Python and Java code, such as the examples.
set -euo pipefail
cd "$(dirname "$0")/../.."

tools=$(tests/tools/install.sh examples | tail -n 1)
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

# on_files LANGUAGE COMMAND...
on_files() { tests/tidy/files.sh "$1" | xargs -d '\n' "${@:2}"; }

export PYTHONPATH=$tools/python-packages
on_files python "$PYTHONPATH/bin/ruff" format --quiet --no-cache --diff
on_files python "$PYTHONPATH/bin/ruff" check --quiet --no-cache --extend-select ANN,B,I,UP
on_files python python3 -m mypy --strict --scripts-are-modules --no-error-summary --cache-dir "$work/mypy"

# The classfile and path warnings concern only jetcd's dependencies.
on_files java javac -Xlint:all,-classfile,-path -Werror -proc:none -cp "$tools/jetcd-jars/*" -d "$work"
on_files java java -cp "$tools/checkstyle-jars/*" -Dorg.checkstyle.google.severity=error \
  com.puppycrawl.tools.checkstyle.Main -c /google_checks.xml
