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
    permissions:
      contents: write
    env:
      TAG: ${{ github.ref_name }}
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0
      - uses: actions/setup-go@v6
        with:
          go-version: "1.26"
          check-latest: true
          cache: false
      - run: make release
      - run: gh release create "$TAG" --verify-tag --title "Redoubt ${TAG#v}" --notes-file dist/NOTES.md dist/redoubt* dist/SHA256SUMS
        env:
          GH_TOKEN: ${{ github.token }}
