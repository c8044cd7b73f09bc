package main

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// record holds the results of earlier runs, so that a run can continue where they failed or were
// stopped. Its file has a line for each result, oldest first: "pass", "skip" or "fail", a commit, and
// the job. A skip's reason follows after a tab. The record of "all" begins with "seed", a commit, and the seed.
type record struct {
	file     string
	all      bool              // of the target "all", which repeats less than CI does
	commit   string            // what the working tree holds, or uncommitted
	seed     string            // of "all"
	began    string            // the commit at which the seed was drawn
	passedAt map[string]string // by job, if its last result is a pass or a skip
	skipped  map[string]string // by job, the reason if its last result is a skip
	failedAt map[string]string // by job, its last failure
	changes  map[string]change // by commit, what has changed since
}

// uncommitted stands for the commit of a working tree with changes.
const uncommitted = "uncommitted"

// openRecord reads the results in a file, which need not exist.
func openRecord(file string, all bool) (*record, error) {
	r := &record{file: file, all: all, passedAt: map[string]string{}, skipped: map[string]string{}, failedAt: map[string]string{}, changes: map[string]change{}}
	text, err := os.ReadFile(file)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	for line := range strings.Lines(string(text)) {
		line, complete := strings.CutSuffix(line, "\n")
		fields := strings.SplitN(line, " ", 3)
		if !complete || len(fields) != 3 {
			return nil, fmt.Errorf("%s has the damaged line %q; delete that line to continue", file, line)
		}
		r.apply(fields[0], fields[1], fields[2])
	}
	r.commit, err = checkedOut()
	return r, errors.Join(err, os.MkdirAll(filepath.Dir(file), 0o755))
}

func (r *record) apply(verdict, commit, subject string) {
	job, reason, _ := strings.Cut(subject, "\t")
	delete(r.skipped, job)
	switch verdict {
	case "seed":
		r.seed, r.began = subject, commit
	case "pass":
		r.passedAt[job] = commit
	case "skip":
		r.passedAt[job], r.skipped[job] = commit, reason
	default:
		r.failedAt[job] = commit
		delete(r.passedAt, job)
	}
}

// checkedOut returns the commit that the working tree holds, or uncommitted.
func checkedOut() (string, error) {
	status, err := git(".", "status", "--porcelain", "--untracked-files=normal", "--", ":!"+passedFile)
	if err != nil || status != "" {
		return uncommitted, err
	}
	return git(".", "rev-parse", "HEAD")
}

// add appends a result to the file.
func (r *record) add(res result) error {
	switch {
	case res.failure != "":
		return r.write("fail", res.String())
	case res.skipped:
		return r.write("skip", res.String()+"\t"+strings.TrimPrefix(res.skips[0].reason, notApplicable))
	}
	return r.write("pass", res.String())
}

func (r *record) write(verdict, subject string) error {
	r.apply(verdict, r.commit, subject)
	f, err := os.OpenFile(r.file, os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o644)
	if err != nil {
		return err
	}
	_, err = fmt.Fprintln(f, verdict, r.commit, subject)
	return errors.Join(err, f.Close())
}

// finish adds the results of a run again, for no commit, if the working tree has changed during the run.
// The results of "all" took hours, so they stay unless the change touches them.
func (r *record) finish(results []result) error {
	now, err := checkedOut()
	if now == r.commit || r.all {
		return err
	}
	r.commit = uncommitted
	for _, res := range results {
		err = cmp.Or(err, r.add(res))
	}
	return err
}

// pending returns the jobs that have not passed, or that a change since their pass selects again.
func (r *record) pending(jobs []job) []job {
	return slices.DeleteFunc(slices.Clone(jobs), r.stillPasses)
}

func (r *record) stillPasses(j job) bool {
	commit := r.passedAt[j.String()]
	if !fullHash.MatchString(commit) || r.commit == uncommitted && !r.all {
		return false
	}
	c, known := r.changes[commit]
	if !known {
		var err error
		if c, err = changeSince(".", commit); err != nil {
			return false // The commit is gone, for example after a rebase.
		}
		c = slices.DeleteFunc(c, func(file string) bool { return file == passedFile })
		r.changes[commit] = c
	}
	switch {
	case r.all:
		return !c.touches(j.test)
	case j.race:
		return !c.selectsUnderRace(j.test)
	}
	return !c.repeats(j.test)
}

// repeated describes the jobs that failed before they passed.
func (r *record) repeated(jobs []job) []string {
	var lines []string
	for _, j := range jobs {
		failed, passed := r.failedAt[j.String()], r.passedAt[j.String()]
		switch {
		case failed == "" || passed == "":
		case failed == passed && passed != uncommitted:
			lines = append(lines, fmt.Sprintf("passed only when repeated, without a change: %s", j))
		default:
			lines = append(lines, fmt.Sprintf("passed only when repeated, after failing at %.12s: %s", failed, j))
		}
	}
	return lines
}
