#!/usr/bin/env bash
# Builds the manual into target/site/html with mdBook, and fails if a link or an anchor in it is broken.
set -euo pipefail
cd "$(dirname "$0")/../.."
site=target/site
rm -rf $site
mkdir -p $site/src

# The site has the repository's layout, so that the same links work in both.
cp -r --parents README.md CHANGELOG.md CONTRIBUTING.md SECURITY.md docs examples deploy/chart/{values.yaml,monitoring} \
  cni/by-hand.md {deploy,tests}/README.md tests/{bench,interfaces,lab}/README.md tests/e2e/plan.txt $site/src
mv $site/src/docs/{book.toml,site.css} $site
sed 's#](\.\./#](#; t; s#](#](docs/#' docs/SUMMARY.md >$site/src/SUMMARY.md
rm $site/src/docs/SUMMARY.md

for page in docs/*/*.md; do
  grep -qF "($page)" $site/src/SUMMARY.md || { echo "site: docs/SUMMARY.md does not list $page" >&2; exit 1; }
done
# mdBook only warns about text that it takes for HTML and drops, such as <name>.
tests/tools/tool.sh mdbook 0.5.2 build $site 2>&1 | tee $site/log
if grep -q WARN $site/log; then exit 1; fi
tests/tools/tool.sh hyperlink 0.3.2 --check-anchors $site/html
