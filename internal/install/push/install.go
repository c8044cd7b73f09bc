package push

import (
	"context"
	_ "embed"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/redoubt-dr/redoubt"
)

//go:embed install.sh
var installScript string

//go:embed takenover.sh
var takenOverScript string

// Installation is what is to become of hosts.
type Installation struct {
	Packages  *Packages
	Upgrade   bool          // replace an older version
	Protect   []string      // disks, as [NAME=]/PATH
	Group     string        // of those disks or of the server; empty: named after the host
	Relays    []string      // through which hosts reach the site, as NAME@HOST:PORT
	SSHConfig string        // a file; empty: the user's own configuration
	Timeout   time.Duration // of the survey, and of each redoubt command at a host; 0: none

	AllowRemoteProtect bool // passed on to "redoubt join"
	ProtectServer      bool // protect each whole host, and fix its boot configuration
	DryRun             bool // end after the survey, which changes nothing
	SkipUnsupported    bool // a host whose system is not supported is skipped, and does not fail

	// Doubtful has the hosts that are probably not supported, each with the reason. They are skipped if
	// the survey cannot run.
	Doubtful map[string]string
	// Identify may refuse a host before anything is changed there. It may be nil.
	Identify func(host string, id Identity) error
	// WithToken calls join with a token for one host, which is void afterwards.
	WithToken func(ctx context.Context, join func(token string) error) error
}

// Protects reports whether the installation has the step Protect.
func (in *Installation) Protects() bool { return len(in.Protect) > 0 || in.ProtectServer }

// Step is a part of an installation.
type Step string

// The steps, in their order.
const (
	Survey  Step = "survey"
	Install Step = "install"
	Join    Step = "join"
	Protect Step = "protect"
	Done    Step = "done"
)

// Result is how far a host has come.
type Result struct {
	Host      string   `json:"host"`
	Step      Step     `json:"step"` // Done, or the one that failed; Survey in a dry run
	System    string   `json:"system"`
	Arch      string   `json:"arch"`
	Version   string   `json:"version"`   // of the package that it has now
	Installed bool     `json:"installed"` // by this run
	Warnings  []string `json:"warnings"`
	Failure   *Failure `json:"error"`
	Skipped   bool     `json:"skipped,omitempty"` // Failure says why, and is not counted
	Planned   []Step   `json:"planned,omitempty"` // the steps that a dry run has left out
}

// Run takes [USER@]HOST as far as it can, and tells progress of each step that it
// begins. It may be called for many hosts at once.
func (in *Installation) Run(ctx context.Context, host string, progress func(Step)) Result {
	v := visit{Installation: in, shell: remote{host, in.SSHConfig}, result: Result{Host: host, Warnings: []string{}}, progress: progress}
	for _, step := range []func(context.Context) error{v.survey, v.install, v.join, v.protect} {
		if err := step(ctx); err != nil {
			if !errors.As(err, &v.result.Failure) {
				v.result.Failure = &Failure{Failed, err.Error(), redoubt.Hint(err)}
			}
			return v.result
		}
		if in.DryRun {
			v.plan()
			return v.result
		}
	}
	v.result.Step = Done
	return v.result
}

// CheckSSH checks that ssh and its configuration file exist.
func (in *Installation) CheckSSH() error {
	if _, err := exec.LookPath("ssh"); err != nil {
		return &redoubt.Error{Op: "find", Object: "ssh", Err: redoubt.ErrNotFound, Hint: "install the OpenSSH client"}
	}
	if in.SSHConfig == "" {
		return nil
	}
	_, err := os.Stat(in.SSHConfig)
	return err
}

// RunAll calls Run for the hosts, at most parallel at a time. Its error lists those that failed.
func (in *Installation) RunAll(ctx context.Context, hosts []string, parallel int, begin func(host string, s Step), end func(Result)) ([]Result, error) {
	results := make([]Result, len(hosts))
	var g errgroup.Group
	g.SetLimit(parallel)
	for i, host := range hosts {
		g.Go(func() error {
			results[i] = in.Run(ctx, host, func(s Step) { begin(host, s) })
			end(results[i])
			return nil
		})
	}
	_ = g.Wait() // failures are in the results
	var failed []string
	for _, r := range results {
		if r.Failure != nil && !r.Skipped {
			failed = append(failed, fmt.Sprintf("%s (%s)", r.Host, r.Failure.Reason))
		}
	}
	if len(failed) == 0 {
		return results, nil
	}
	if in.DryRun {
		return results, &redoubt.Error{
			Op: "install Redoubt", Err: fmt.Errorf("the installation would fail on %d of %d hosts: %s", len(failed), len(hosts), strings.Join(failed, ", ")),
			Hint: "fix the problems, or leave those hosts out",
		}
	}
	return results, &redoubt.Error{
		Op: "install Redoubt", Err: fmt.Errorf("the installation did not finish on %d of %d hosts: %s", len(failed), len(hosts), strings.Join(failed, ", ")),
		Hint: "fix the problems, and run the same command again to complete the remaining steps",
	}
}

// visit is one run at one host.
type visit struct {
	*Installation
	shell    remote
	progress func(Step)
	result   Result
	found    survey
	missing  *packageFile
}

func (v *visit) begin(s Step) {
	v.result.Step = s
	v.progress(s)
}

func (v *visit) survey(ctx context.Context) error {
	v.begin(Survey)
	if v.Timeout > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeoutCause(ctx, v.Timeout, &Failure{Unreachable, fmt.Sprint("the host did not respond within ", v.Timeout), "increase --timeout to wait longer"})
		defer cancel()
	}
	out, err := v.shell.run(ctx, nil, surveyScript, folders()...)
	if reason := v.Doubtful[v.result.Host]; err != nil && reason != "" && !errors.Is(ctx.Err(), context.Canceled) {
		v.result.Skipped = true
		return &Failure{Unsupported, reason + ", and the host could not be asked: " + err.Error(), "if that is outdated, correct the VM's guest OS in vCenter, or let ssh log in"}
	} else if err != nil {
		return err
	}
	v.found = parseSurvey(out.stdout)
	v.result.System, v.result.Arch, v.result.Version = v.found.system, v.found.arch, v.found.version
	unfit := v.found.unsupported(v.ProtectServer)
	if foreign := unfit != nil && v.found.identity.UUID == ""; v.Identify != nil && !foreign { // Only Linux reveals its UUID to the survey.
		if err := v.Identify(v.result.Host, v.found.identity); err != nil {
			return err
		}
	}
	if unfit != nil {
		v.result.Skipped = v.SkipUnsupported
		return unfit
	}
	v.missing, err = v.found.needs(v.Packages, v.Upgrade)
	return err
}

// plan lists the steps that would follow the survey.
func (v *visit) plan() {
	if v.missing != nil {
		v.result.Planned = append(v.result.Planned, Install)
	}
	if v.result.Planned = append(v.result.Planned, Join); v.Protects() {
		v.result.Planned = append(v.result.Planned, Protect)
	}
}

func (v *visit) install(ctx context.Context) error {
	if v.missing != nil {
		v.begin(Install)
		f, err := os.Open(v.missing.path)
		if err != nil {
			return err
		}
		defer f.Close()
		if _, err := v.shell.run(ctx, f, installScript, v.found.format, v.missing.sha256, v.Packages.Version); err != nil {
			return err
		}
		v.result.Version, v.result.Installed = v.Packages.Version, true
	}
	if v.found.version == "" {
		return nil
	}
	v.result.Step = Install
	_, err := v.shell.run(ctx, nil, takenOverScript, v.Packages.Version)
	return err
}

func (v *visit) join(ctx context.Context) error {
	v.begin(Join)
	args := []string{"join", "-"}
	if v.AllowRemoteProtect {
		args = append(args, "--allow-remote-protect")
	}
	for _, relay := range v.Relays {
		args = append(args, "--relay="+relay)
	}
	return v.WithToken(ctx, func(token string) error { return v.redoubt(ctx, strings.NewReader(token+"\n"), args...) })
}

func (v *visit) protect(ctx context.Context) error {
	if !v.Protects() {
		return nil
	}
	v.begin(Protect)
	args := []string{"protect"}
	if v.ProtectServer {
		args = []string{"server", "protect", "--yes"}
	}
	if v.Group != "" {
		args = append(args, "--group="+v.Group)
	}
	return v.redoubt(ctx, nil, append(append(args, "--"), v.Protect...)...)
}

// redoubt runs a command at the host, and keeps what it warns of.
func (v *visit) redoubt(ctx context.Context, input io.Reader, args ...string) error {
	out, err := v.shell.run(ctx, input, `exec redoubt "$@"`, append([]string{"--timeout", v.Timeout.String()}, args...)...)
	for line := range strings.Lines(out.stderr) {
		if warning, ok := strings.CutPrefix(line, "warning: "); ok {
			v.result.Warnings = append(v.result.Warnings, printable(warning))
		}
	}
	return err
}
