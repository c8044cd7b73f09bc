name: Release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

jobs:
  test:
    uses: ./.github/workflows/ci.yml

  publish:
    needs: test
    runs-on: ubuntu-latest
    timeout-minutes: 30
    concurrency: release
    environment:
      name: github-pages
      url: ${{ steps.deploy.outputs.page_url }}
    permissions:
      contents: write
      id-token: write
      pages: write
    env:
      TAG: ${{ github.ref_name }}
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0
          persist-credentials: false
      - uses: actions/setup-go@v6
        with:
          go-version: "1.26"
          check-latest: true
          cache: false
      - run: sudo bash scripts/deps.sh --only apt-ftparchive=apt-utils createrepo_c=createrepo-c rpmsign=rpm
      - name: Import the signing key
        run: |
          [ -n "$SECRET_KEY" ] || { echo "::error::The secret SIGNING_KEY is not set; see CONTRIBUTING.md"; exit 1; }
          gpg --batch --import <<<"$SECRET_KEY"
          gpg --with-colons --list-secret-keys | awk -F: '$1 == "fpr" && !n++ { print "SIGNING_KEY=" $10 }' >>"$GITHUB_ENV"
        env:
          SECRET_KEY: ${{ secrets.SIGNING_KEY }}
      # A site on GitHub Pages is replaced as a whole, and may have 1 GB. A release takes 200 MB.
      - name: Download the three latest signed releases
        run: |
          tags=$(gh api "repos/$GITHUB_REPOSITORY/releases" --jq '
            map(select((.draft | not) and .tag_name != env.TAG and any(.assets[]; .name == "SHA256SUMS.asc"))) | .[:3][].tag_name')
          earlier=()
          for tag in $tags; do
            gh release download "$tag" --dir "$RUNNER_TEMP/$tag" --pattern '*.deb' --pattern '*.rpm' --pattern 'SHA256SUMS*'
            earlier+=("$RUNNER_TEMP/$tag")
          done
          echo "EARLIER=${earlier[*]}" >>"$GITHUB_ENV"
        env:
          GH_TOKEN: ${{ github.token }}
      - run: make release
      - uses: actions/upload-pages-artifact@v4
        with:
          path: dist/repository
      - id: deploy
        uses: actions/deploy-pages@v4
      # This step is last, because it is the only one that cannot be repeated.
      - run: |
          printf '\nThe apt and dnf repositories are at %s, signed with the key %s.\n' "${URL%/}" "$SIGNING_KEY" >>dist/NOTES.md
          gh release create "$TAG" --verify-tag --title "Redoubt ${TAG#v}" --notes-file dist/NOTES.md dist/redoubt* dist/SHA256SUMS*
        env:
          GH_TOKEN: ${{ github.token }}
          URL: ${{ steps.deploy.outputs.page_url }}
