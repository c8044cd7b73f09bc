package main

import (
	"cmp"
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
)

// options are the command's flags.
type options struct {
	bin, dir, journalDir, jobs, results string
	rounds, seconds, rpoSeconds         int
	size, long, vast                    int64 // bytes of the disks
	rivals, match                       *regexp.Regexp
	sections                            []section
	groups, pgbenchSeconds              int
	replicate, unplanned, unencrypted   bool
	cold                                bool   // images begin outside of the page cache
	base                                string // revision to compare with; empty: bench
	with, withBin                       string // revision that is a further rival, and its programs
	name                                string // of the programs in bin, as a rival
}

// defaultMiB is the default size of a disk, which is several times a node's cache.
const defaultMiB = 1024

// matrixFlags apply only to the section matrix, and select it.
var matrixFlags = []string{"match", "only", "replicate", "unencrypted", "compare", "cold", "jobs", "journal-dir", "long-mib", "vast-mib"}

// parse reads the command line. -quick and the matrix change only the defaults.
func parse(args []string) (options, error) {
	o := options{name: product}
	var quick bool
	var only, match, names string
	fs := flag.NewFlagSet("bench", flag.ContinueOnError)
	fs.StringVar(&names, "sections", "", "comma-separated sections to run, out of "+sectionNames()+" (default: all but unreplicated and matrix)")
	fs.BoolVar(&o.unplanned, "unplanned", false, "kill the source and use an unplanned failover, instead of a planned one")
	fs.IntVar(&o.groups, "groups", 1000, "number of groups in the section groups")
	fs.IntVar(&o.pgbenchSeconds, "pgbench-seconds", 60, "length of pgbench's run after the failover; its other runs take a twentieth")
	fs.StringVar(&o.bin, "bin", "bin", "folder of redoubt and redoubtd")
	fs.StringVar(&o.dir, "dir", "", "folder for disks on the file system to measure (default: a new one under the temporary folder)")
	fs.StringVar(&o.journalDir, "journal-dir", "", "folder on a second disk for redoubt's journal (default: beside the image, the hard case)")
	fs.StringVar(&o.jobs, "jobs", "bench/jobs", "folder of fio job files")
	fs.StringVar(&o.results, "results", "bench/results", "folder for the results")
	fs.IntVar(&o.rounds, "rounds", 5, "rounds; rivals take turns in each (3 in a run of all default sections)")
	fs.IntVar(&o.seconds, "seconds", 2, "length of one measurement (matrix: 3)")
	fs.IntVar(&o.rpoSeconds, "rpo-seconds", 2, "length of a run at half rate, which measures the lag (matrix: 15)")
	fs.Int64Var(&o.size, "mib", defaultMiB, "size of the disk in MiB (matrix: 512)")
	fs.Int64Var(&o.long, "long-mib", 4096, "size in MiB of the disk that the sequential rows write once from end to end")
	fs.Int64Var(&o.vast, "vast-mib", 0, "size in MiB of the disk that the sustained rows write once (default: twice the long one)")
	fs.StringVar(&o.with, "with", "", "add this git revision as a rival to the sections replicated, first, failover, copy and matrix")
	fs.BoolVar(&o.cold, "cold", false, "each measurement begins with none of its image in the page cache, instead of all")
	fs.BoolVar(&quick, "quick", false, "3 shorter rounds on smaller disks")
	fs.StringVar(&only, "only", "", "only rivals whose name matches this expression")
	fs.StringVar(&match, "match", "", "only jobs whose name matches this expression")
	fs.BoolVar(&o.replicate, "replicate", false, "measure with replication to three targets on this machine, and the RPO")
	fs.BoolVar(&o.unencrypted, "unencrypted", false, "turn off encryption at rest, to match a revision that lacks it")
	fs.StringVar(&o.base, "compare", "", "compare the working tree with this revision of git")
	if err := fs.Parse(args); err != nil {
		return o, err
	}
	given := map[string]bool{}
	fs.Visit(func(f *flag.Flag) { given[f.Name] = true })
	matrixFlag := slices.IndexFunc(matrixFlags, func(name string) bool { return given[name] })
	if matrixFlag >= 0 {
		if names != "" && names != sectionMatrix {
			return o, fmt.Errorf("-%s applies only to the section matrix", matrixFlags[matrixFlag])
		}
		names = sectionMatrix
	}
	if err := o.selectSections(names); err != nil {
		return o, err
	}
	o.presets(given, quick, names == sectionMatrix)
	if min(o.rounds, o.seconds, o.rpoSeconds, o.groups, o.pgbenchSeconds) < 1 || o.size < 1 || o.long < 1 || o.vast < 0 || fs.NArg() > 0 {
		return o, fmt.Errorf("rounds, seconds and sizes must be positive, and nothing may follow the flags: %q", fs.Args())
	}
	o.size, o.long, o.vast = o.size<<20, o.long<<20, cmp.Or(o.vast, 2*o.long)<<20
	var err1, err2 error
	o.rivals, err1 = regexp.Compile(only)
	o.match, err2 = regexp.Compile(match)
	return o, errors.Join(err1, err2)
}

func sectionNames() string {
	var names []string
	for _, s := range sections {
		names = append(names, s.name)
	}
	return strings.Join(names, ",")
}

func (o *options) selectSections(names string) error {
	if names == "" {
		o.sections = slices.DeleteFunc(slices.Clone(sections), func(s section) bool {
			return s.name == sectionMatrix || s.name == sectionUnreplicated
		})
		return nil
	}
	for name := range strings.SplitSeq(names, ",") {
		i := slices.IndexFunc(sections, func(s section) bool { return s.name == name })
		if i < 0 {
			return fmt.Errorf("unknown section %q: use one of %s", name, sectionNames())
		}
		if name == sectionMatrix && names != name {
			return errors.New("the section matrix has its own defaults, and must run alone")
		}
		o.sections = append(o.sections, sections[i])
	}
	return nil
}

// presets sets the defaults that depend on other flags.
func (o *options) presets(given map[string]bool, quick, matrix bool) {
	if whole := !matrix && !given["sections"]; quick || whole {
		preset(given, "rounds", &o.rounds, 3)
	}
	if matrix {
		preset(given, "mib", &o.size, 512)
		preset(given, "rpo-seconds", &o.rpoSeconds, 15)
		if !quick {
			preset(given, "seconds", &o.seconds, 3)
		}
		if quick || o.replicate {
			preset(given, "long-mib", &o.long, 1024)
		}
		return
	}
	if quick {
		preset(given, "mib", &o.size, 256)
		preset(given, "seconds", &o.seconds, 1)
		preset(given, "rpo-seconds", &o.rpoSeconds, 1)
		preset(given, "groups", &o.groups, 200)
		preset(given, "pgbench-seconds", &o.pgbenchSeconds, 10)
	}
	o.long = half(o.size)
}

func preset[T any](given map[string]bool, name string, p *T, v T) {
	if !given[name] {
		*p = v
	}
}

// earlier returns the name of the rival that -with adds, or "".
func (o options) earlier() string {
	if o.with == "" {
		return ""
	}
	return o.subject() + "@" + o.with
}

// builds returns o, followed by the options for the revision of -with, which gets a directory of its own.
func (o options) builds() ([]options, error) {
	if o.with == "" {
		return []options{o}, nil
	}
	earlier := o
	earlier.name, earlier.bin, earlier.dir = o.earlier(), o.withBin, filepath.Join(o.dir, "w")
	return []options{o, earlier}, os.Mkdir(earlier.dir, 0o700)
}

func (o options) failoverKind() string {
	if o.unplanned {
		return "unplanned"
	}
	return "planned"
}

// failoverText describes the failover for the report.
func (o options) failoverText() string {
	if o.unplanned {
		return "an unplanned failover"
	}
	return "a planned failover with reverse replication"
}

// makeDir replaces o.dir with a new directory in it, which remove deletes.
func (o *options) makeDir() (remove func(), err error) {
	if err := o.absolute(); err != nil {
		return nil, err
	}
	dir, err := os.MkdirTemp(o.dir, "rb") // a short name, because socket paths are limited
	o.dir = dir
	return func() { os.RemoveAll(dir) }, err
}

// absolute makes the folders absolute: daemons get them.
func (o *options) absolute() error {
	for _, p := range []*string{&o.bin, &o.dir, &o.journalDir} {
		if *p == "" {
			continue
		}
		abs, err := filepath.Abs(*p)
		if err != nil {
			return err
		}
		*p = abs
	}
	return nil
}

// twoDisks tells whether the journal has a device of its own: another folder
// of the same file system is still the hard case.
func (o options) twoDisks() bool {
	var a, b syscall.Stat_t
	return o.journalDir != "" && syscall.Stat(o.dir, &a) == nil && syscall.Stat(o.journalDir, &b) == nil && a.Dev != b.Dev
}
