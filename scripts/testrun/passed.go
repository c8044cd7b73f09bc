package main

import (
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
)

const (
	passedFile   = ".ci/passed" // written by .ci/run
	releasesFile = "scripts/releases.txt"
)

// passedText returns the content of passedFile: the commit, the results, and a checksum of both.
// It fails unless every job has passed, and nothing that selects it has changed since.
func passedText(r *record, jobs []job) (string, error) {
	if r.commit == uncommitted {
		return "", errors.New("the working tree has uncommitted changes")
	}
	if pending := r.pending(jobs); len(pending) > 0 {
		return "", fmt.Errorf("%d of %d selected tests have not passed, such as %s", len(pending), len(jobs), pending[0])
	}
	lines := append([]string{r.commit, fmt.Sprintf("%d tests passed", len(jobs))}, r.repeated(jobs)...)
	return withChecksum(strings.Join(lines, "\n") + "\n"), nil
}

// withChecksum appends a line that reveals an edit or a merge. It does not stop a forger.
func withChecksum(text string) string {
	return fmt.Sprintf("%schecksum %08x\n", text, crc32.ChecksumIEEE([]byte(text)))
}

// passedCommit returns the commit in the content of passedFile, or "" if passedText did not write it.
func passedCommit(text string) string {
	body := text[:max(0, strings.LastIndex(text, "checksum "))]
	commit, _, _ := strings.Cut(body, "\n")
	if text != withChecksum(body) || !fullHash.MatchString(commit) {
		return ""
	}
	return commit
}

var fullHash = regexp.MustCompile(`^[0-9a-f]{40}$`)

// defaultBase is the commit on which .ci/run has last passed, or else the last release.
func defaultBase(dir string) (string, error) {
	text, err := os.ReadFile(filepath.Join(dir, passedFile))
	if err == nil {
		passed := passedCommit(string(text))
		if _, err := git(dir, "merge-base", "--is-ancestor", passed, "HEAD"); err == nil {
			return passed, nil
		}
		fmt.Fprintln(os.Stderr, passedFile, "was not written by .ci/run for a commit of this branch, so the base is the last release")
	} else if !errors.Is(err, fs.ErrNotExist) {
		return "", err
	}
	if text, err = os.ReadFile(filepath.Join(dir, releasesFile)); err != nil {
		return "", err
	}
	releases := strings.TrimSpace(string(text))
	return releases[strings.LastIndexByte(releases, ' ')+1:], nil
}
