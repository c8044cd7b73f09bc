package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/archive/sitesettings"
	"github.com/redoubt-dr/redoubt/internal/base/errtext"
	"github.com/redoubt-dr/redoubt/internal/site/config"
	"github.com/redoubt-dr/redoubt/policy"
)

func siteExportCommand(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "export", Short: "print the site's settings as one YAML file", Args: args(),
		Long: `Run it on a node. The file has the policies, plans, alert channels, bandwidth limits, VM mappings, labels
of hosts, retention, locks, the archive, event forwarding, vCenter, iSCSI shares and safeguards. In place of each
secret, it names a file for you to create.`,
		Example: "  redoubt site export > site.yaml",
		RunE: a.runE(func(c *cobra.Command, _ []string) error {
			site, err := query(c.Context(), a, a.timeout, func(client *admin.Client, ctx context.Context, _ any) (*sitesettings.Site, error) {
				return sitesettings.ReadSite(ctx, client)
			}, nil)
			if err != nil {
				return err
			}
			text, err := site.Export()
			if err != nil {
				return err
			}
			if site.Outdated() {
				a.warn([]string{"the file lacks event forwarding, vCenter and iSCSI shares, because the node has an older version of Redoubt"})
			}
			if a.json {
				return a.printJSON(map[string]string{"text": string(text)})
			}
			_, err = a.content().Write(text)
			return err
		}),
	}
}

type siteApply struct {
	*app
	options sitesettings.Options
	dryRun  bool
	check   bool
	name    string
	file    *sitesettings.File
}

func siteApplyCommand(a *app) *cobra.Command {
	s := &siteApply{app: a}
	c := &cobra.Command{
		Use: "apply FILE", Short: "give the site the settings in a YAML file", Args: args("FILE"),
		Long: `Run it on a node. It changes only what differs, and nothing if the file has an error. The file - is
standard input. A section that the file omits is left alone, even with --prune. Pending requests
that contradict the file are cancelled.

The usual rights, delays and approvals apply. The exit code is 4 if a change waits for one of them,
or for its group to be protected. All other changes are then in force, and you can repeat the command.`,
		Example: "  redoubt site apply site.yaml --check\n  redoubt site apply site.yaml --dry-run\n  redoubt site apply site.yaml --prune",
		RunE:    a.runE(s.run),
	}
	f := c.Flags()
	f.BoolVar(&s.dryRun, "dry-run", false, "only print the differences")
	f.BoolVar(&s.check, "check", false, "only look for errors in the file; this needs no site, and reads no secrets")
	f.BoolVar(&s.options.Prune, "prune", false, `also remove what the file's sections do not list; the file must end with the line "..."`)
	f.BoolVar(&s.options.Shorten, "shorten", false, "also apply settings that shorten the retention of existing groups")
	c.MarkFlagsMutuallyExclusive("check", "dry-run")
	return c
}

// The results of a setting.
const (
	resultUnchanged = "unchanged"
	resultPlanned   = "planned" // in a dry run
	resultApplied   = "applied"
	resultWaiting   = "waiting"  // for a delay or an approval
	resultDeferred  = "deferred" // its group does not exist yet
	resultFailed    = "failed"
	resultSkipped   = "skipped" // after a failure
)

type appliedSetting struct {
	Setting string              `json:"setting"`
	Line    int                 `json:"line,omitempty"`
	Action  sitesettings.Action `json:"action"`
	Result  string              `json:"result"`
	Diff    []string            `json:"diff,omitempty"`
	Request string              `json:"request,omitempty"`
	Message string              `json:"message,omitempty"`

	Consequences []string `json:"consequences,omitempty"`
}

type appliedFile struct {
	Changed  bool             `json:"changed"`
	DryRun   bool             `json:"dry_run"`
	Waiting  int              `json:"waiting"`
	Deferred int              `json:"deferred"`
	Settings []appliedSetting `json:"settings"`
	Warnings []string         `json:"warnings"`
}

func (s *siteApply) run(c *cobra.Command, args []string) error {
	if err := s.read(c, args[0]); err != nil {
		return err
	}
	if s.check {
		return s.show(map[string]bool{"valid": true, "changed": false}, func(w io.Writer) {
			fmt.Fprintln(w, "the file is valid; its secrets were not read, and it was not compared with a site")
		})
	}
	client, err := s.connect()
	if err != nil {
		return err
	}
	defer client.Close()
	steps, pending, err := s.compare(c.Context(), client)
	if err != nil {
		return err
	}
	out := s.preview(steps)
	consequences := notices(s.removals(steps)...)
	for i, step := range steps {
		for _, loss := range s.stepConsequences(c.Context(), step) {
			consequences, out.Settings[i].Consequences = append(consequences, loss), append(out.Settings[i].Consequences, loss.Text)
		}
	}
	var failure error
	if !s.dryRun {
		if err := s.confirm(c.Context(), consequences); err != nil { // It asks once for all steps, so that a refusal changes nothing.
			return err
		}
		s.asked = true
		failure = s.apply(c.Context(), steps, pending, &out)
	}
	s.addRequests(c.Context(), &out)
	out.Waiting, out.Deferred = out.count(resultWaiting), out.count(resultDeferred)
	s.warn(out.Warnings)
	if err := cmp.Or(s.show(out, out.print), failure); err != nil || out.Waiting+out.Deferred == 0 {
		return err
	}
	verb := "are not"
	if s.dryRun {
		verb = "would not be"
	}
	return &redoubt.Error{Op: "apply", Object: s.name, Err: fmt.Errorf("%d of %d settings %s in force yet: %w", out.Waiting+out.Deferred, len(out.Settings), verb, redoubt.ErrState),
		Hint: "the output says what each waits for; you can repeat the command at any time"}
}

func (s *siteApply) read(c *cobra.Command, name string) (err error) {
	s.name = name
	in := c.InOrStdin()
	if name != "-" {
		f, err := os.Open(name)
		if err != nil {
			return &redoubt.Error{Op: "read the site file", Err: err}
		}
		defer f.Close()
		in = f
	}
	text, err := io.ReadAll(io.LimitReader(in, sitesettings.MaxFile+1))
	if err != nil {
		return &redoubt.Error{Op: "read the site file", Err: err}
	}
	var complete bool
	if s.check {
		complete, err = sitesettings.Check(text)
	} else {
		s.file, err = sitesettings.Parse(text, sitesettings.Secrets{Env: os.Getenv, File: func(secret string) (string, error) {
			if !filepath.IsAbs(secret) {
				secret = filepath.Dir(name) + "/" + secret // filepath.Join could return "-".
			}
			return readTextFile(c, secret)
		}})
		complete = err == nil && s.file.Complete
	}
	if err == nil && s.options.Prune && !complete {
		err = config.Faults{{Line: 1 + strings.Count(strings.TrimSpace(string(text)), "\n"), Column: 1, Message: `--prune needs a file that ends with the line "...", so that a truncated one removes nothing`,
			Hint: "if the file is complete, add that line"}}
	}
	return s.refuse(err)
}

func (s *siteApply) refuse(faults error) error {
	if faults == nil {
		return nil
	}
	return &redoubt.Error{Op: "apply", Object: s.name, Err: faults, Hint: "nothing was changed; docs/guides/site-file.md explains the file"}
}

// compare returns the steps unless the site would refuse one, and the requests that are pending now.
func (s *siteApply) compare(ctx context.Context, client *admin.Client) ([]sitesettings.Step, []*adminv1.HeldRequest, error) {
	ctx, cancel := within(ctx, s.timeout)
	defer cancel()
	site, err := sitesettings.ReadSite(ctx, client)
	if err == nil && !s.dryRun {
		err = site.MayChange()
	}
	if err != nil {
		return nil, nil, because(ctx, client, err)
	}
	steps := s.file.Steps(ctx, site, s.options)
	var faults config.Faults
	var first error // It decides the exit code.
	for _, step := range steps {
		if step.Err == nil || step.Deferred {
			continue
		}
		if exitCode(step.Err) == exitUnavailable || ctx.Err() != nil {
			return nil, nil, step.Err
		}
		faults, first = append(faults, s.file.Fault(step)), cmp.Or(first, step.Err)
	}
	if first != nil {
		return nil, nil, s.refuse(redoubt.NewRemoteError(faults.Error(), first))
	}
	pending, err := client.ListRequests(ctx, &adminv1.ListRequestsRequest{})
	if site.Outdated() && len(pending.GetRequests()) > 0 {
		s.warn([]string{"the node has an older version of Redoubt, so requests that contradict the file are not cancelled; to see them, run redoubt request list"})
	}
	return steps, pending.GetRequests(), err
}

// preview returns the result of a dry run, which has one setting for each step.
func (s *siteApply) preview(steps []sitesettings.Step) appliedFile {
	out := appliedFile{DryRun: s.dryRun, Settings: []appliedSetting{}, Warnings: []string{}}
	for _, step := range steps {
		r := appliedSetting{Setting: step.Setting, Line: s.file.Line(step), Action: step.Action, Result: resultPlanned, Diff: step.Diff}
		if step.Deferred {
			r.Result, r.Message = resultDeferred, step.Err.Error()
		} else if step.Action == sitesettings.None {
			r.Result = resultUnchanged
		} else if step.Waiting != nil {
			r.Result, r.Request, r.Message = resultWaiting, step.Waiting.Id, describeHeld(step.Waiting)
		}
		out.Changed = out.Changed || s.dryRun && r.Result == resultPlanned
		out.Settings, out.Warnings = append(out.Settings, r), append(out.Warnings, stepWarnings(step, step.Warnings)...)
		if s.dryRun {
			out.Warnings = append(out.Warnings, stepWarnings(step, step.Foreseen)...)
		}
	}
	return out
}

// removals lists the settings that --prune removes and the requests to cancel, so that a terminal shows them first.
func (s *siteApply) removals(steps []sitesettings.Step) (texts []string) {
	for _, step := range steps {
		if step.Action == sitesettings.Remove && !step.Deferred && step.Waiting == nil {
			texts = append(texts, "this removes the setting: "+step.Setting)
		} else if step.Action == sitesettings.Cancel {
			texts = append(texts, "this cancels "+step.Setting+", which contradicts the file: "+step.Value)
		}
	}
	return texts
}

// stepConsequences asks the daemon what a step would destroy.
func (a *app) stepConsequences(ctx context.Context, step sitesettings.Step) []*adminv1.Consequence {
	makesCall := step.Action != sitesettings.None && step.Err == nil && step.Waiting == nil
	if step.Call == nil || !makesCall {
		return nil
	}
	r, _ := a.previewCall(ctx, step.Call) // The step may need an earlier one. The daemon checks it again when it is applied.
	for _, c := range r.GetConsequences() {
		c.NeedsAcceptance = c.NeedsAcceptance && !step.Accepted
	}
	return r.GetConsequences()
}

// apply stops at the first failure, because later steps may rely on it. A request counts as a change
// unless it was pending before.
func (s *siteApply) apply(ctx context.Context, steps []sitesettings.Step, pending []*adminv1.HeldRequest, out *appliedFile) (failure error) {
	var notInForce []string
	for i, step := range steps {
		r := &out.Settings[i]
		if r.Result == resultWaiting {
			notInForce = append(notInForce, step.Setting)
		}
		if r.Result != resultPlanned {
			continue
		}
		if failure != nil {
			r.Result, r.Consequences = resultSkipped, nil
			continue
		}
		if err := step.Blocked(notInForce); err != nil {
			r.Result, r.Message = resultWaiting, errtext.Describe(err)+"; "+redoubt.Hint(err)
			continue
		}
		held, warnings, err := s.runStep(ctx, step)
		switch waiting, needsApproval := errors.AsType[*admin.WaitingError](err); {
		case needsApproval:
			r.Result, r.Request, r.Message = resultWaiting, waiting.Request, errtext.Describe(waiting.Err)+"; "+redoubt.Hint(err)
		case err != nil:
			step.Err, r.Result, r.Message, r.Consequences = err, resultFailed, errtext.Describe(err), nil
			hint := "nothing was changed"
			if out.Changed {
				hint = "the output shows which changes were made before; fix the problem, and repeat the command"
			}
			failure = &redoubt.Error{Op: "apply", Object: s.name, Err: redoubt.NewRemoteError(s.file.Fault(step).String(), err), Hint: hint}
			continue
		case held != nil:
			r.Result, r.Request, r.Message = resultWaiting, held.Id, describeHeld(held)
		default:
			r.Result = resultApplied
		}
		if r.Result == resultWaiting {
			notInForce = append(notInForce, step.Setting)
		}
		repeated := slices.ContainsFunc(pending, func(old *adminv1.HeldRequest) bool { return old.Id == r.Request })
		storedAnyway := held != nil && held.Method == acceptPolicy // Only the weaker protection waits.
		out.Changed, out.Warnings = out.Changed || !repeated || storedAnyway, append(out.Warnings, warnings...)
	}
	return failure
}

const acceptPolicy = "AcceptPolicy"

// addRequests reports the requests about policies that no step has made. A policy is stored at once,
// so a later run has no step for the weaker protection that still waits.
func (s *siteApply) addRequests(ctx context.Context, out *appliedFile) {
	if s.file.Policies == nil && s.file.Labels == nil {
		return
	}
	all, err := query(ctx, s.app, s.timeout, (*admin.Client).ListRequests, &adminv1.ListRequestsRequest{})
	if err != nil {
		out.Warnings = append(out.Warnings, "cannot list the pending requests: "+errtext.Describe(err))
	}
	for _, r := range all.GetRequests() {
		reported := slices.ContainsFunc(out.Settings, func(x appliedSetting) bool { return x.Request == r.Id })
		if r.Method == acceptPolicy && !reported {
			out.Settings = append(out.Settings, appliedSetting{Setting: settingProtection, Action: sitesettings.Change, Result: resultWaiting, Request: r.Id, Message: describeHeld(r)})
		}
	}
	requested := slices.ContainsFunc(all.GetRequests(), func(r *adminv1.HeldRequest) bool { return r.Method == acceptPolicy })
	if requested || s.dryRun && out.Changed { // The file may revert what is held back.
		return
	}
	policies, err := query(ctx, s.app, s.timeout, (*admin.Client).ListPolicies, &adminv1.ListPoliciesRequest{})
	if err != nil {
		out.Warnings = append(out.Warnings, "cannot check that the policies are in force: "+errtext.Describe(err))
	}
	var held []string
	for _, x := range policies.GetExceptions() {
		if x.State == string(policy.Held) {
			held = append(held, x.Group)
		}
	}
	if len(held) > 0 {
		out.Settings = append(out.Settings, appliedSetting{Setting: settingProtection, Action: sitesettings.Change, Result: resultWaiting,
			Message: "the site holds weaker protection back; see redoubt policy status, and to allow it, run redoubt policy accept " + strings.Join(slices.Compact(held), " ")})
	}
}

const settingProtection = "protection from policies"

func describeHeld(r *adminv1.HeldRequest) string {
	return fmt.Sprintf("request %s to %s runs by itself; to see what it waits for, run redoubt request show %[1]s", r.Id, r.Summary)
}

// runStep applies a step. It returns the request in which a part of it waits for the delay, if there is one.
func (a *app) runStep(ctx context.Context, s sitesettings.Step) (held *adminv1.HeldRequest, warnings []string, _ error) {
	ctx, cancel := within(ctx, a.timeout)
	defer cancel()
	response, err := s.Apply(a.accepting(ctx))
	if r, ok := response.(interface{ GetWarnings() []string }); ok {
		warnings = stepWarnings(s, r.GetWarnings())
	}
	if r, ok := response.(interface{ GetHeld() *adminv1.HeldRequest }); ok {
		held = r.GetHeld()
	}
	if held.GetMethod() == "DeleteAlertChannel" && s.Action != sitesettings.Remove {
		held = nil // The channel is in force, and a warning says that only the removal of its predecessor waits.
	}
	return held, warnings, err
}

func stepWarnings(s sitesettings.Step, warnings []string) (named []string) {
	for _, w := range warnings {
		named = append(named, s.Setting+": "+w)
	}
	return named
}

func (f *appliedFile) count(result string) (n int) {
	for _, s := range f.Settings {
		if s.Result == result {
			n++
		}
	}
	return n
}

func (f *appliedFile) print(w io.Writer) {
	for _, s := range f.Settings {
		if s.Result == resultUnchanged {
			continue
		}
		fmt.Fprintf(w, "%s: %s %s\n", s.Result, s.Action, oneLine(s.Setting))
		for _, line := range s.Diff {
			fmt.Fprintln(w, "    "+oneLine(line))
		}
		for _, text := range s.Consequences {
			fmt.Fprintln(w, "    ! "+oneLine(text))
		}
		if s.Message != "" {
			fmt.Fprintln(w, "    "+oneLine(s.Message))
		}
	}
	var counts []string
	for _, result := range []string{resultPlanned, resultApplied, resultWaiting, resultDeferred, resultFailed, resultSkipped, resultUnchanged} {
		if n := f.count(result); n > 0 || result == resultUnchanged {
			counts = append(counts, fmt.Sprint(n, " ", result))
		}
	}
	if fmt.Fprintln(w, "settings:", strings.Join(counts, ", ")); f.DryRun {
		fmt.Fprintln(w, "this was a dry run, and nothing was changed")
	}
}
