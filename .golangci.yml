# scripts/lint.sh runs golangci-lint on the lines that changed since the released commit.
version: "2"
run:
  timeout: 10m
linters:
  default: none
  enable:
    - bodyclose
    - depguard
    - durationcheck
    - errcheck
    - govet
    - ineffassign
    - misspell
    - staticcheck
    - unconvert
    - unused
  settings:
    staticcheck:
      checks: ["all", "-QF*", "-ST1000", "-ST1003"]
    depguard:
      rules:
        badger:
          files: ["!**/journal/**", "!**/target/index/**"]
          deny:
            - pkg: github.com/dgraph-io/badger
              desc: no Badger type leaves the package that keeps it
  exclusions:
    generated: strict
    rules:
      # Durability rests on Sync and Flush, which must be checked.
      - linters: [errcheck]
        text: Error return value of `(.*\.Close|os\.Remove(All)?|fmt\.Fprint(f|ln)?)` is not checked
issues:
  max-issues-per-linter: 0
  max-same-issues: 0
formatters:
  enable: [gofmt]
