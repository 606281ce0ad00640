#!/usr/bin/env bash
# Fails if a link or picture of the site in the directory $1 leads to no file or no heading.
set -euo pipefail
cd "${1:?usage: links.sh SITE}"

{
  find . -type f -printf '%p:file=""\n'
  grep -roE --include='*.html' '<[a-z][^<>]* (id|href|src)="[^"]*"[^<>]*>' .
} | awk '
  # Removes the segments "." and "..". A path that leaves the site keeps them, and so names no file.
  function normalize(path,    count, parts, depth, kept, i, result) {
    count = split(path, parts, "/")
    for (i = 1; i <= count; i++) {
      if (parts[i] == ".." && depth > 0 && kept[depth] != "..") depth--
      else if (parts[i] != "." && parts[i] != "") kept[++depth] = parts[i]
    }
    for (i = 1; i <= depth; i++) result = result (i > 1 ? "/" : "") kept[i]
    return result
  }

  function attribute(name) {
    if (!match($0, " " name "=\"[^\"]*\"")) return ""
    return substr($0, RSTART + length(name) + 3, RLENGTH - length(name) - 4)
  }

  {
    page = normalize(substr($0, 1, index($0, ":") - 1))
    exists[page] = 1
    exists[page "#" attribute("id")] = 1
    link = attribute("href") attribute("src")
    # The error page has a <base> for the root of a web server.
    if (link == "" || link ~ /^[a-z]+:/ || page == "404.html") next
    directory = page
    sub(/[^\/]*$/, "", directory)
    wanted[page ": " link] = link ~ /^#/ ? page link : normalize(directory link)
  }

  END {
    for (link in wanted) {
      total++
      if (!(wanted[link] in exists)) { print "broken link in " link; broken++ }
    }
    print total + 0 " links checked, " broken + 0 " broken"
    exit (broken > 0 || total == 0)
  }
'
