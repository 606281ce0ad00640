#!/usr/bin/env bash
# Copies the dependencies of each Maven project here into $1/NAME-jars.
set -euo pipefail
cd "$(dirname "$0")"

for name in jetcd checkstyle; do
  mvn --batch-mode --quiet --file "$name.xml" -DoutputDirectory="$1/$name-jars" \
    org.apache.maven.plugins:maven-dependency-plugin:3.8.1:copy-dependencies
done
