#!/usr/bin/env bash
# Lists the files of one language below the current directory, so that no linter needs its own list of paths.
# Fails if it finds a script in a language that has no linter.
#
#   files.sh shell|python|java|go|chart
set -euo pipefail

wanted=${1:?usage: files.sh shell|python|java|go|chart}

# An empty repository applies .gitignore to new files too, and also works in an unpacked source archive.
repository=$(mktemp -d)
trap 'rm -rf "$repository"' EXIT
git init --quiet --bare "$repository"

git --git-dir "$repository" --work-tree . ls-files -z --others --exclude-standard | while IFS= read -r -d '' file; do
  [[ -f $file ]] || continue
  case /$file in
    *.rs) continue ;;
    *.sh | *.bash) language=shell ;;
    *.py) language=python ;;
    *.java) language=java ;;
    *.go) language=go ;;
    */Chart.yaml) language=chart ;;
    *.js | *.mjs | *.ts | *.lua | *.pl | *.rb | *.awk | *.ps1) language=unknown ;;
    *)
      LC_ALL=C read -r -n 100 first_line <"$file" || true
      case "$first_line " in
        '#!'*[/\ ]bash\ * | '#!'*[/\ ]sh\ *) language=shell ;;
        '#!'*python*) language=python ;;
        '#!'*) language=unknown ;;
        *) continue ;;
      esac
      ;;
  esac
  if [[ $language == unknown ]]; then
    echo "$file has no linter: add one to 'make lint', and its language to tests/tidy/files.sh" >&2
    exit 1
  fi
  [[ $language != "$wanted" ]] || echo "$file"
done
