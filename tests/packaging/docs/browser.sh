#!/usr/bin/env bash
# Reads the built manual in headless Chromium, through WebDriver, and saves screenshots of its pictures.
#
#   browser.sh SITE SCREENSHOTS
set -euo pipefail

site=$(realpath "${1:?usage: browser.sh SITE SCREENSHOTS}")
screenshots=${2:?usage: browser.sh SITE SCREENSHOTS}
work=$(mktemp -d)

main() {
  mkdir -p "$screenshots"
  check_link_checker
  start_browser
  check_sidebar
  check_search
  check_runbook_link
  check_repository_files
  check_wide_tables
  check_page_widths
  check_pictures light
  check_pictures navy
  check_labels
  echo "The manual works in Chromium. Screenshots are in $screenshots"
}

check_link_checker() {
  mkdir -p "$work/site/a"
  echo '<h1 id="top"><a href="#top">x</a></h1> <a href="a/b.html">x</a> <a href="https://example.com">x</a>' >"$work/site/index.html"
  echo '<a href="../index.html#top">x</a> <a href="../index.html#gone">x</a> <img src="gone.svg">' >"$work/site/a/b.html"
  if "$(dirname "$0")/links.sh" "$work/site" >"$work/links"; then fail "links.sh accepts broken links"; fi
  grep -qx '5 links checked, 2 broken' "$work/links" || fail "links.sh reports: $(cat "$work/links")"
}

check_sidebar() {
  open index.html
  expect "the sidebar groups the pages by reader" \
    "[...document.querySelectorAll('.sidebar .part-title')].some(title => title.textContent == 'Fix')"
  click '.sidebar a[href$="fix/README.html"]'
  click '.sidebar a[href$="slow.html"]'
  expect "the sidebar opens a runbook" "document.querySelector('main h1').textContent == 'The cluster is slow'"
  screenshot sidebar
}

check_search() {
  open docs/README.html
  click '#mdbook-search-toggle'
  call "element/$(element '#mdbook-searchbar')/value" '{"text": "DiscoveryDenied"}' >/dev/null
  expect "the search finds a reason code" "document.querySelector('#mdbook-searchresults a[href*=\"fix/member\"]')"
  screenshot search
  click '#mdbook-searchresults a[href*="fix/member"]'
  expect "a result opens its page" "location.pathname.endsWith('/fix/member.html') && document.querySelector('mark')"
}

check_runbook_link() {
  open docs/operate/monitoring.html#kvorumquorumlost
  expect "an alert's heading exists" "document.querySelector('h3:target')"
}

check_repository_files() {
  open docs/kubernetes/production.html
  click 'main a[href*="production.yaml"]'
  expect "a manifest is shown as text" "document.body.textContent.includes('kind: KvorumCluster') && !document.querySelector('main')"
}

check_wide_tables() {
  local width page
  for width in 500 1400; do
    call window/rect "{\"width\": $width, \"height\": 1000}" >/dev/null
    for page in start/guarantees reference/flags reference/benchmarks move/README; do
      open "docs/$page.html"
      expect "the tables of $page fit or scroll at $width pixels" "
        [...document.querySelectorAll('main table')].every(table =>
          table.parentElement.getBoundingClientRect().right <= innerWidth &&
          (table.offsetWidth <= table.parentElement.clientWidth || getComputedStyle(table.parentElement).overflowX == 'auto'))"
      run "document.querySelector('main table').scrollIntoView({block: 'center'})" >/dev/null
      screenshot "table-${page//\//-}-$width"
    done
  done
}

check_page_widths() {
  local page wide problems=''
  call window/rect '{"width": 1400, "height": 1000}' >/dev/null
  for page in $(cd "$site" && grep -rlE --include='*.html' '<(table|pre)>' .); do
    open "$page"
    wide=$(run "return document.fonts.ready.then(() => [...document.querySelectorAll('main .table-wrapper, main pre > code')]
      .filter(box => box.scrollWidth > box.clientWidth + 1).map(box => box.scrollWidth + 'px: ' + box.innerText.slice(0, 50)))")
    [[ $wide == '[]' ]] || problems+=$'\n'"$page: $wide"
  done
  [[ -z $problems ]] || fail "tables or code blocks are wider than the page:$problems"
  echo "ok: no table or code block scrolls at 1400 pixels"
}

# No label overprints another or crosses the edge of a box in DejaVu, the wide font that Linux usually falls back to.
check_labels() {
  local picture labels problems=''
  [[ -n $(fc-list 'DejaVu Sans') ]] || fail "install the font DejaVu Sans (fonts-dejavu-core)"
  for picture in $(cd "$site" && find docs -name '*.svg'); do
    open "$picture"
    labels=$(run "
      const svg = document.documentElement, all = name => [...svg.querySelectorAll(name)];
      svg.style.fontFamily = /monospace/.test(svg.getAttribute('font-family')) ? 'DejaVu Sans Mono' : 'DejaVu Sans';
      const box = element => element.getBoundingClientRect();
      const meet = (a, b) => a.left < b.right && b.left < a.right && a.top + 2 < b.bottom && b.top + 2 < a.bottom;
      const leaves = (a, b) => meet(a, b) && (a.left < b.left || a.right > b.right);
      return all('text').filter(text => all('text').some(other => other != text && meet(box(text), box(other))) ||
        all('rect').some(rect => leaves(box(text), box(rect)))).map(text => text.textContent)")
    [[ $labels == '[]' ]] || problems+=$'\n'"$picture: $labels"
  done
  [[ -z $problems ]] || fail "labels do not fit:$problems"
  echo "ok: the labels of all pictures fit"
}

# check_pictures THEME: every picture is on a page, loads, and follows the theme.
check_pictures() {
  local theme=$1 picture name page scheme=light
  [[ $theme == light ]] || scheme=dark
  for picture in "$(dirname "$0")"/../../../docs/pictures/*.svg; do
    name=$(basename "$picture" .svg)
    page=$(cd "$site" && grep -rl --include='*.html' "pictures/$name.svg" . | sed -n 1p) || fail "no page shows $picture"
    open "$page"
    click '#mdbook-theme-toggle'
    click "#mdbook-theme-$theme"
    expect "$name.svg loads in the $scheme theme" "
      (image => image.naturalWidth > 0 && getComputedStyle(image).colorScheme == '$scheme')(document.querySelector('img[src\$=\"/$name.svg\"]'))"
    call "element/$(element "img[src\$=\"/$name.svg\"]")/screenshot" | jq -r . | base64 -d >"$screenshots/$name-$scheme.png"
  done
}

start_browser() {
  local port='' options _
  chromedriver --port=0 >"$work/driver.log" 2>&1 &
  driver=$!
  for _ in {1..300}; do
    port=$(sed -n 's/.*started successfully on port \([0-9]*\).*/\1/p' "$work/driver.log")
    [[ -z $port ]] || break
    sleep 0.1
  done
  [[ -n $port ]] || fail "chromedriver did not start: $(cat "$work/driver.log")"
  options="--headless --disable-gpu --disable-quic --no-first-run --disable-background-networking --disable-component-update"
  options+=" --disable-sync --window-size=1400,1000 --user-data-dir=$work/profile"
  # Chromium's sandbox does not start as root.
  [[ $(id -u) != 0 ]] || options+=" --no-sandbox"
  url=http://127.0.0.1:$port
  session=$(call session "$(jq -n --arg binary "$(command -v chromium)" --arg options "$options" \
    '{capabilities: {alwaysMatch: {timeouts: {implicit: 20000},
      "goog:chromeOptions": {binary: $binary, args: ($options | split(" "))}}}}')" | jq -r .sessionId)
  url+=/session/$session
}

stop_browser() {
  [[ -z ${session:-} ]] || curl --silent --noproxy '*' --request DELETE "$url" >/dev/null || true
  [[ -z ${driver:-} ]] || kill "$driver" || true
  rm -rf "$work"
}

# call COMMAND [BODY]: sends a WebDriver command, and prints its result as JSON.
call() {
  local response
  response=$(curl --silent --show-error --noproxy '*' --max-time 120 --fail-with-body ${2:+--data "$2"} "$url/$1") ||
    fail "$1 ${2:-}: ${response:0:400}"
  jq -c .value <<<"$response"
}

open() { call url "$(jq -n --arg url "file://$site/$1" '{$url}')" >/dev/null; }
run() { call execute/sync "$(jq -n --arg script "$1" '{$script, args: []}')"; }
element() { call element "$(jq -n --arg value "$1" '{using: "css selector", $value}')" | jq -r '.[]'; }
click() { call "element/$(element "$1")/click" '{}' >/dev/null; }
screenshot() { call screenshot | jq -r . | base64 -d >"$screenshots/$1.png"; }

# expect DESCRIPTION EXPRESSION: waits until the JavaScript expression is true on the page.
expect() {
  local deadline=$((SECONDS + 30))
  until [[ $(run "return Boolean($2)") == true ]]; do
    ((SECONDS < deadline)) || fail "expected that $1"
    sleep 0.2
  done
  echo "ok: $1"
}

fail() {
  echo "tests/packaging/docs/browser.sh: $*" >&2
  exit 1
}

trap stop_browser EXIT
main
