#!/usr/bin/env bash
# Builds the manual as a site, from the Markdown that GitHub shows.
#
#   build.sh MDBOOK DIRECTORY
#
# The site has the repository's layout, so links between pages need no change. Other linked files are copied with the
# suffix .txt, so that a browser shows them instead of saving them. A linked directory gets a listing.
set -euo pipefail

fail() {
  echo "docs/site/build.sh: $*" >&2
  exit 1
}

main() {
  [[ $# == 2 ]] || fail "usage: build.sh MDBOOK DIRECTORY"
  local mdbook site page version
  mdbook=$(realpath --no-symlinks "$1")
  site=$(realpath --canonicalize-missing "$2")
  # mdbook empties its output directory.
  [[ ! -e $site || -e $site/.nojekyll || -z $(ls -A "$site") ]] || fail "$site holds other files: name a new directory"
  cd "$(dirname "$0")/../.."

  book=$(mktemp -d)
  trap 'rm -rf "$book"' EXIT
  mkdir "$book/src"
  version=$(sed -n '/^version = /{s/.*"\(.*\)"/\1/p;q}' Cargo.toml)
  sed "s/@VERSION@/$version/" docs/site/book.toml >"$book/book.toml"
  cp docs/site/style.css "$book"
  sed 's|](|](docs/|; s|](docs/\.\./|](|' docs/SUMMARY.md >"$book/src/SUMMARY.md"

  links "$book/src/SUMMARY.md" >"$book/pages"
  for page in *.md $(find docs -name '*.md' ! -name SUMMARY.md); do
    grep -qxF "$page" "$book/pages" || fail "$page is missing from docs/SUMMARY.md"
  done
  while read -r page; do copy_page "$page"; done <"$book/pages"

  MDBOOK_LOG=warn "$mdbook" build "$book" --dest-dir "$site"
  tests/packaging/docs/links.sh "$site"
  echo "The manual is at file://$site/index.html"
}

# Prints the files that a page links to, relative to the page.
links() {
  awk '/^ *```/ { fenced = !fenced } !fenced' "$1" | { grep -oE '\]\([^):#]+[)#]' || true; } | sed 's/^](//; s/.$//' | sort -u
}

copy_page() {
  local page=$1 link target
  [[ -f $page ]] || fail "docs/SUMMARY.md lists $page, which does not exist"
  cp --parents "$page" "$book/src"
  for link in $(links "$page"); do
    [[ $link != *.md || $link == *SUMMARY.md ]] || continue
    target=$(realpath --canonicalize-missing --relative-to=. "$(dirname "$page")/$link")
    if [[ $target == ../* || ! -e $target ]]; then
      fail "$page links to $link, which is not in the repository"
    elif [[ $target == docs/SUMMARY.md ]]; then
      relink "$page" "$link" "${link%SUMMARY.md}../toc.html"
    elif [[ $target == *.svg ]]; then
      cp --parents "$target" "$book/src"
    elif [[ -f $target ]]; then
      install -D -m 644 "$target" "$book/src/$target.txt"
      relink "$page" "$link" "$link.txt"
    elif [[ -f $target/README.md ]]; then
      relink "$page" "$link" "${link%/}/README.md"
    else
      copy_directory "$target"
      relink "$page" "$link" "${link%/}/index.html"
    fi
  done
}

# relink PAGE OLD NEW: changes a link in the book's copy of the page, and drops its fragment.
relink() {
  sed -i -E "s|\]\(${2//./\\.}(#[^)]*)?\)|]($3)|g" "$book/src/$1"
}

copy_directory() {
  local file
  mkdir -p "$book/src/$1"
  {
    echo "<!DOCTYPE html><meta charset=\"utf-8\"><meta name=\"color-scheme\" content=\"light dark\"><title>$1</title><h1>$1</h1><ul>"
    find "$1" -type f -printf '%P\n' | sort | while read -r file; do
      install -D -m 644 "$1/$file" "$book/src/$1/$file.txt"
      echo "<li><a href=\"$file.txt\">$file</a></li>"
    done
    echo '</ul>'
  } >"$book/src/$1/index.html"
}

main "$@"
