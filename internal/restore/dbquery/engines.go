package dbquery

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"
)

const searchPath = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin:/usr/libexec"

// The names in the helper's directory.
const (
	dataDir     = "data"
	sqliteFile  = "db"      // in dataDir
	startedFile = "started" // written by a statement before the query
	rowFile     = "row"
	logFile     = "log"
)

// engine describes a database program.
type engine struct {
	name         string
	marker       string
	versionFiles []string
	omit         *regexp.Regexp // the paths in a data directory that are not copied
	find         func(*job) (program string, err error)
	run          func(*job) Result
}

var engines = map[string]engine{
	"postgres": {name: "PostgreSQL", marker: "pg_twophase", versionFiles: []string{"PG_VERSION"}, find: findPostgres, run: runPostgres,
		omit: regexp.MustCompile(`^(postmaster\.pid|[^/]*\.(conf|signal)|(log|pg_log|pg_replslot)/.*|log|pg_log)$`)},
	"mariadb": {name: "MariaDB", marker: "aria_log_control", versionFiles: []string{"mariadb_upgrade_info", "mysql_upgrade_info"}, find: findMariaDB, run: runMariaDB,
		omit: regexp.MustCompile(`^(ibtmp1|[^/]*\.\d{6})$`)}, // The numbered files are binary logs.
	"sqlite": {name: "SQLite", find: findSQLite, run: runSQLite},
}

// job is one query in the helper.
type job struct {
	Query
	ctx                   context.Context
	version, dir, program string
}

func (j *job) path(name string) string { return filepath.Join(j.dir, name) }

func (j *job) command(program string, args ...string) *exec.Cmd {
	c := exec.CommandContext(j.ctx, program, args...)
	c.Dir, c.Env = j.dir, []string{"PATH=" + searchPath, "HOME=" + j.dir, "TMPDIR=" + j.dir}
	c.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	c.Cancel = func() error { return unix.Kill(-c.Process.Pid, unix.SIGKILL) }
	return c
}

// locate returns the first program with one of the names whose --version contains the text, or "".
func (j *job) locate(dirs, version string, names ...string) string {
	for _, dir := range filepath.SplitList(dirs) {
		for _, name := range names {
			program := filepath.Join(dir, name)
			if out, err := j.command(program, "--version").Output(); err == nil && strings.Contains(string(out), version) {
				return program
			}
		}
	}
	return ""
}

// execute passes the statements on standard input, because every user can see a program's arguments.
// The first pattern that matches the program's log gives the message of an error, in its group.
func (j *job) execute(statements string, args []string, missing *regexp.Regexp, others ...*regexp.Regexp) Result {
	log, err := os.Create(j.path(logFile))
	if err == nil {
		defer log.Close()
		c := j.command(j.program, args...)
		c.Stdin, c.Stderr = strings.NewReader(statements), log
		err = c.Run()
	}
	if _, rowErr := os.Stat(j.path(rowFile)); err == nil && rowErr == nil {
		if row, _, found := strings.Cut(j.head(rowFile, 4*maxText), "\n"); found || row != "" {
			return Result{Row, strings.ReplaceAll(row, "\t", " | ")}
		}
		return Result{Outcome: NoRow}
	}
	text := j.head(logFile, 1<<20)
	if m := missing.FindStringSubmatch(text); m != nil {
		return Result{Missing, shorten(m[1])}
	}
	outcome := Rejected
	if j.head(startedFile, 1) == "" {
		outcome = NotStarted
	}
	for _, pattern := range others {
		if m := pattern.FindStringSubmatch(text); m != nil {
			return Result{outcome, shorten(m[1])}
		}
	}
	return Result{outcome, shorten(fmt.Sprintf("%s (%v)", text[max(0, len(text)-maxText/2):], err))}
}

// head returns the first bytes of a file, or "" if it cannot be read.
func (j *job) head(name string, size int64) string {
	f, err := os.Open(j.path(name))
	if err != nil {
		return ""
	}
	defer f.Close()
	b, _ := io.ReadAll(io.LimitReader(f, size))
	return string(b)
}

func findPostgres(j *job) (string, error) {
	if j.version == "" { // runPostgres reports this, because it depends on the point.
		return "", nil
	}
	dirs := fmt.Sprintf("/usr/lib/postgresql/%[1]s/bin:/usr/pgsql-%[1]s/bin:/usr/lib/postgresql%[1]s/bin:%s", j.version, searchPath)
	if program := j.locate(dirs, ") "+j.version+".", "postgres"); program != "" {
		return program, nil
	}
	return "", failed(fmt.Sprintf("install postgresql-%s (Debian, Ubuntu) or postgresql%[1]s-server (RHEL, SUSE) on this node; the server need not run", j.version),
		"the data is from PostgreSQL %s, but that version of the program postgres is not installed on this node", j.version)
}

// The SQLSTATEs are those of a missing database, schema, table and column. A position in a message is
// left out, because it counts the text around the query.
var (
	postgresMissing = regexp.MustCompile(`(?m)^(?:3D000|3F000|42P01|42703) FATAL: +(.*?)(?: at character \d+)?$`)
	postgresFailure = regexp.MustCompile(`(?ms)^\w{5} (?:FATAL|PANIC): +(.*?)(?: at character \d+|\z)`)
)

func runPostgres(j *job) Result {
	if j.program == "" {
		return Result{NotStarted, "PG_VERSION is missing or empty"}
	}
	args := []string{"--single", "-j", "-D", j.path(dataDir)}
	for setting := range strings.FieldsSeq(`config_file=/dev/null exit_on_error=on log_min_messages=fatal log_min_error_statement=panic
		fsync=off jit=off max_prepared_transactions=1000 dynamic_shared_memory_type=mmap client_encoding=UTF8`) {
		args = append(args, "-c", setting)
	}
	args = append(args, "-c", "log_line_prefix=%e ", cmp.Or(j.Database, "postgres"))
	statements := fmt.Sprintf("COPY (SELECT 1) TO '%s';\n\nCOPY (SELECT * FROM (%s) AS query LIMIT 1) TO '%s'", j.path(startedFile), j.statement(), j.path(rowFile))
	return j.execute(statements, args, postgresMissing, postgresFailure)
}

func findMariaDB(j *job) (string, error) {
	version, wanted := "MariaDB", "MariaDB"
	if j.version != "" {
		version, wanted = "Ver "+j.version+".", "MariaDB "+j.version
	}
	if program := j.locate(searchPath, version, "mariadbd", "mysqld"); program != "" {
		return program, nil
	}
	return "", failed("install mariadb-server-core (Debian, Ubuntu) or mariadb-server (RHEL, SUSE) of that version on this node; the server need not run",
		"the data is from %s, but that version of the program mariadbd is not installed on this node", wanted)
}

// The codes are those of a missing database, table, tablespace, table of a view, and column.
var (
	mariaDBMissing      = regexp.MustCompile(`(?m)^ERROR: (?:1049|1146|1932|1356|1054) +(.*)`)
	mariaDBFailure      = regexp.MustCompile(`(?m)^ERROR: \d+ +(.*)`)
	mariaDBStartFailure = regexp.MustCompile(`\[ERROR\] +(.*)`)
)

func runMariaDB(j *job) Result {
	// With a binary log, a transaction is prepared before it commits. It counts as committed here, so
	// that a point is bad if the real server might complete the mistake when it starts.
	args := []string{"--no-defaults", "--bootstrap", "--datadir=" + j.path(dataDir), "--tc-heuristic-recover=COMMIT", "--innodb=FORCE",
		"--innodb-use-native-aio=0", "--innodb-fast-shutdown=2", "--innodb-buffer-pool-load-at-startup=0", "--loose-debug-no-sync"}
	if log, err := os.Stat(filepath.Join(j.path(dataDir), "ib_logfile0")); err == nil { // This saves resizing it.
		args = append(args, fmt.Sprint("--innodb-log-file-size=", log.Size()))
	}
	statements := fmt.Sprintf("SELECT 1 INTO OUTFILE '%s';\nSET NAMES utf8mb4, sql_select_limit = 1;\n", j.path(startedFile))
	if j.Database != "" {
		statements += "USE `" + j.Database + "`;\n"
	}
	// In this mode, the server would split the query at a semicolon that ends a line.
	statements += fmt.Sprintf("EXECUTE IMMEDIATE _utf8mb4 X'%x';\n", fmt.Sprintf("%s INTO OUTFILE '%s'", j.statement(), j.path(rowFile)))
	return j.execute(statements, args, mariaDBMissing, mariaDBFailure, mariaDBStartFailure)
}

func findSQLite(j *job) (string, error) {
	if program := j.locate(searchPath, "", "sqlite3"); program != "" {
		return program, nil
	}
	return "", failed("install sqlite3 (Debian, Ubuntu, SUSE) or sqlite (RHEL) on this node", "the program sqlite3 is not installed on this node")
}

// SQLite has the same code for a missing table as for a syntax error, so only the message tells them apart.
// A damaged file counts as missing, because no crash leaves one.
var (
	sqliteMissing = regexp.MustCompile(`(?m)^[^"]*: (no such (?:table|column): .*|file is not a database|database disk image is malformed)`)
	sqliteFailure = regexp.MustCompile(`near line \d+: (.*)`)
)

func runSQLite(j *job) Result {
	statements := fmt.Sprintf(".output %s\nSELECT 1;\n.output %s\nSELECT * FROM (%s) LIMIT 1;\n", startedFile, rowFile, j.statement())
	return j.execute(statements, []string{"-batch", "-bail", "-separator", "\t", filepath.Join(dataDir, sqliteFile)}, sqliteMissing, sqliteFailure)
}
