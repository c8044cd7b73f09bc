package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/archive/sitesettings"
	"github.com/redoubt-dr/redoubt/internal/base/effect"
	"github.com/redoubt-dr/redoubt/internal/base/errtext"
)

type settingsRestore struct {
	bucketCommand
	site             string
	listOnly, dryRun bool
	options          sitesettings.RestoreOptions
}

func archiveSettingsCommand(a *app) *cobra.Command {
	b := &settingsRestore{bucketCommand: bucketCommand{app: a}}
	c := &cobra.Command{
		Use: "restore-settings", Short: "give a rebuilt site its archived policies, plans and other settings", Args: args(),
		Long: `Run it on a node, with the recovery key of the lost site. It replaces settings of the same name, and deletes
none. The usual rights, delays and approvals apply. If it exits with code 4, some settings are left; you can repeat it.`,
		Example: "  redoubt archive restore-settings --dry-run --bucket https://s3.example.org/vault --key recovery.key",
	}
	f := c.Flags()
	timeFlag(f, &b.at, rangeEnd, "at", "use the settings as they were at this `TIME`, such as before an attack")
	f.StringVar(&b.site, "site", "", "use the settings of the site with this `ID` (default: the last site other than this one)")
	f.BoolVar(&b.listOnly, "list", false, "only list the archived versions; this needs no site")
	f.BoolVar(&b.dryRun, "dry-run", false, "only show what would be applied; the exit code is 4 if a setting cannot be restored")
	f.BoolVar(&b.options.Shorten, "shorten", false, "also apply settings that shorten the retention of existing groups")
	f.BoolVar(&b.options.GrantAccess, "grant-access", false, "also restore the approvers, event forwarding, iSCSI shares and vCenter; check them first with --dry-run")
	return b.define(c, b.run)
}

type restoredSetting struct {
	Setting string `json:"setting"`
	Value   string `json:"value"`
	Result  string `json:"result"`
	Error   string `json:"error,omitempty"`
}

type restoredSettings struct {
	Site     string            `json:"site"`
	Time     string            `json:"time"`
	Settings []restoredSetting `json:"settings"`
	Manual   []string          `json:"manual"`
}

func (b *settingsRestore) run(c *cobra.Command, _ []string) error {
	effect.Note(c.Context(), false)
	all, warnings, err := sitesettings.List(c.Context(), b.bucket, b.id)
	if b.warn(warnings); err != nil {
		return err
	}
	if b.listOnly {
		return b.showVersions(all)
	}
	if len(warnings) > 0 && b.at == "" {
		return &redoubt.Error{Op: "restore settings", Err: fmt.Errorf("an unreadable document may hold the newest settings: %w", redoubt.ErrCorrupt), Hint: "see the readable versions with --list, and choose one with --at"}
	}
	status, err := ask(c.Context(), b.app, (*admin.Client).GetStatus, &adminv1.GetStatusRequest{})
	if err != nil {
		return err
	}
	if status.SiteId == "" {
		return &redoubt.Error{Op: "restore settings", Err: fmt.Errorf("the daemon did not report the ID of a secondary site: %w", redoubt.ErrState), Hint: "run the command on a node that has this version of Redoubt"}
	}
	at, _ := time.Parse(time.RFC3339Nano, b.at) // It is zero without --at.
	v, err := sitesettings.Choose(all, b.site, status.SiteId, at)
	if err != nil {
		return err
	}
	client, err := b.dial()
	if err != nil {
		return err
	}
	defer client.Close()
	ctx, cancel := within(c.Context(), b.timeout)
	defer cancel()
	site, err := sitesettings.ReadSite(ctx, client)
	if err != nil {
		return err
	}
	steps, manual := v.Restore(ctx, site, b.id, b.options)
	for _, s := range steps {
		b.warn(stepWarnings(s, s.Warnings))
	}
	heading := restoredSettings{Site: v.Site, Time: timeStamp(v.Written), Manual: manual}
	preview, failing := b.apply(ctx, heading, steps, true)
	if b.dryRun {
		if err := b.show(preview, preview.print); err != nil || failing == 0 {
			return err
		}
		return &redoubt.Error{Op: "restore settings", Err: fmt.Errorf("%d of %d settings would not be restored: %w", failing, len(steps), redoubt.ErrState), Hint: "nothing was changed; the output above lists the problems"}
	}
	if b.asks() {
		preview.print(b.err)
	}
	consequences := notices("these settings replace those of the same name")
	for _, s := range steps {
		consequences = append(consequences, b.stepConsequences(c.Context(), s)...)
	}
	if err := b.confirm(c.Context(), consequences); err != nil {
		return err
	}
	out, left := b.apply(c.Context(), heading, steps, false)
	if err := b.show(out, out.print); err != nil || left == 0 {
		return err
	}
	return &redoubt.Error{Op: "restore settings", Err: fmt.Errorf("%d of %d settings are not in force yet: %w", left, len(steps), redoubt.ErrState), Hint: "fix the listed problems, and repeat the command"}
}

// apply goes on after an error, and returns how many settings are left.
func (b *settingsRestore) apply(ctx context.Context, out restoredSettings, steps []sitesettings.Step, dryRun bool) (_ restoredSettings, left int) {
	var notInForce []string
	for _, s := range steps {
		r := restoredSetting{Setting: s.Setting, Value: s.Value, Result: "would restore"}
		if s.Action == sitesettings.None {
			r.Result = "unchanged"
		} else if s.Err = cmp.Or(s.Err, s.Blocked(notInForce)); s.Err == nil && !dryRun {
			r.Result, s.Err = "restored", b.applyStep(ctx, s)
		}
		if s.Err != nil {
			r.Result, r.Error = "not restored", strings.TrimSuffix(errtext.Describe(s.Err)+"; "+redoubt.Hint(s.Err), "; ")
			notInForce = append(notInForce, s.Setting)
		}
		out.Settings = append(out.Settings, r)
	}
	return out, len(notInForce)
}

func (b *settingsRestore) applyStep(ctx context.Context, s sitesettings.Step) error {
	held, warnings, err := b.runStep(ctx, s)
	if b.warn(warnings); held != nil {
		return errors.New(describeHeld(held))
	}
	return err
}

func (r restoredSettings) print(w io.Writer) {
	fmt.Fprintf(w, "settings of site %s, archived %s\n\n", oneLine(r.Site), r.Time)
	for _, s := range r.Settings {
		fmt.Fprintf(w, "%s: %s\n", s.Result, oneLine(s.Setting))
		if s.Result == "would restore" || s.Error != "" {
			for line := range strings.Lines(cmp.Or(s.Error, s.Value)) {
				fmt.Fprintf(w, "    %s\n", strings.TrimRight(line, "\r\n"))
			}
		}
	}
	fmt.Fprintln(w, "\nSet these up again yourself:")
	for _, text := range r.Manual {
		fmt.Fprintln(w, "    "+oneLine(text))
	}
}

func (b *settingsRestore) showVersions(all []sitesettings.Version) error {
	rows := []map[string]any{}
	for _, v := range all {
		rows = append(rows, map[string]any{"site": v.Site, "time": timeStamp(v.Written), "policies": len(v.Policies), "plans": len(v.Plans), "locks": len(v.Locks), "channels": v.Channels.Count})
	}
	return b.show(map[string]any{"versions": rows}, func(w io.Writer) {
		t := newTable(w, "TIME", "SITE", "POLICIES", "PLANS", "LOCKS", "CHANNELS")
		for _, v := range all {
			t.row(timeStamp(v.Written), v.Site, fmt.Sprint(len(v.Policies)), fmt.Sprint(len(v.Plans)), fmt.Sprint(len(v.Locks)), fmt.Sprint(v.Channels.Count))
		}
		t.flush()
	})
}
