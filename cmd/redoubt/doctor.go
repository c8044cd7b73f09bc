package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/redoubt-dr/redoubt"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
	"github.com/redoubt-dr/redoubt/internal/daemon/groups"
	"github.com/redoubt-dr/redoubt/internal/doctor"
	"github.com/redoubt-dr/redoubt/internal/doctor/support"
	"github.com/redoubt-dr/redoubt/internal/site/config"
)

type doctorFlags struct {
	config, log   string
	local, bundle bool
}

func doctorCommand(a *app) *cobra.Command {
	var f doctorFlags
	c := &cobra.Command{
		Use: "doctor [FILE]", Short: "check this computer or the whole site, and print a fix for each problem", Args: args("[FILE]"),
		Long: `Checks the configuration, the daemon, certificates, ports in both directions, clocks, versions,
mounts, free space, libvirt, optional tools and the health of groups. On a node, it also checks the
other nodes, the protected hosts and the site's checklist. It changes nothing, and works without a
daemon or a quorum.

The exit code is 4 if there is a problem. Warnings and notes do not change it.

--bundle also writes a support archive to FILE (default: redoubt-support-TIME.tar.gz), and exits
with 0 once it is written. The archive has the findings, versions, status, settings, recent log
and events, metrics and goroutines. It names computers, groups, people, addresses and paths, but
has no keys, tokens, passwords, URLs or disk content.`,
		Example: "  redoubt doctor\n  redoubt doctor --bundle /tmp/support.tar.gz",
		RunE: a.runE(func(c *cobra.Command, args []string) error {
			if !f.bundle && (len(args) > 0 || f.log != "") {
				return usage(c, "add --bundle to write a support archive; to check another computer, use --server", "FILE and --log require --bundle")
			}
			if f.config != "" && !a.local() {
				return usage(c, "run the command on that computer, without --server", "--config cannot be used with a remote daemon")
			}
			return a.doctor(c.Context(), f, cmp.Or(optional(args, 0), "redoubt-support-"+time.Now().UTC().Format("20060102T150405Z")+".tar.gz"))
		}),
	}
	c.Flags().StringVar(&f.config, "config", "", "the daemon's configuration `FILE` (default: "+config.DefaultPath+")")
	c.Flags().BoolVar(&f.local, "local", false, "on a node, do not check the other nodes and the hosts")
	c.Flags().BoolVar(&f.bundle, "bundle", false, "also write a support archive")
	c.Flags().StringVar(&f.log, "log", "", "with --bundle, read the daemon's log from `FILE` instead of the systemd journal")
	return c
}

// findConfig loads the configuration of the daemon that the flags name. Unless they name a socket,
// the configuration says where the daemon's socket is.
func (a *app) findConfig(v *doctor.Visit, given string) {
	if !a.local() {
		return
	}
	path := cmp.Or(given, configPathFor(a.socket))
	cfg, err := config.Load(path)
	switch socket := cmp.Or(a.socket, strings.TrimPrefix(a.server, "unix:")); {
	case "unix:"+socket == defaultServer && a.socket == "":
		if cfg != nil {
			a.socket = cfg.AdminSocket()
		}
	case given == "" && (cfg == nil || cfg.AdminSocket() != filepath.Clean(socket)):
		return // The default file belongs to another daemon.
	}
	v.ConfigPath, v.Config, v.ConfigErr = path, cfg, err
}

func (a *app) doctor(ctx context.Context, f doctorFlags, file string) (err error) {
	var archive *vfs.Output
	if f.bundle {
		if archive, err = vfs.CreateOutput(file, 0o600, false); err != nil {
			return &redoubt.Error{Op: "create", Object: file, Err: err, Hint: "name a new file in a directory that you can write to"}
		}
		defer archive.Close()
	}
	v := &doctor.Visit{Site: !f.local, CheckGroups: groups.Check, Fstab: groups.Fstab}
	a.findConfig(v, f.config)
	if v.Daemon, err = a.connect(); err != nil {
		return err
	}
	defer v.Daemon.Close()
	if _, onTerminal := terminalOf(a.err); onTerminal {
		fmt.Fprintln(a.err, "checking; this takes up to half a minute if something does not respond")
	}
	found, status := v.Run(ctx)
	if err := ctx.Err(); err != nil {
		return err
	}
	if err := a.show(&adminv1.DiagnoseResponse{Findings: found}, func(w io.Writer) { printFindings(w, found) }); err != nil {
		return err
	}
	if f.bundle {
		return a.writeBundle(ctx, archive, file, &support.Bundle{Findings: found, Daemon: v.Daemon, Status: status, Config: v.Config, Local: a.local(), LogFile: f.log})
	}
	if n := found.Count(doctor.Problem); n > 0 {
		return &redoubt.Error{Op: "check the installation", Err: redoubt.NewRemoteError(fmt.Sprintf("problems found: %d", n), redoubt.ErrState),
			Hint: "start with the first problem, which may cause the others; redoubt doctor --bundle writes an archive for support"}
	}
	return nil
}

func (a *app) writeBundle(ctx context.Context, archive *vfs.Output, file string, b *support.Bundle) error {
	missing, err := b.Write(ctx, archive)
	if err == nil {
		err = archive.Commit()
	}
	if err != nil {
		return &redoubt.Error{Op: "write", Object: file, Err: err}
	}
	w := a.out
	if a.json {
		w = a.err
	}
	fmt.Fprintf(w, "wrote the support archive %s; read it before you send it\n", oneLine(file))
	for _, line := range missing {
		fmt.Fprintf(w, "  %s\n", oneLine(line))
	}
	return nil
}

// printFindings prints one line for each check that passed, and every other finding with its fix.
func printFindings(w io.Writer, all doctor.Findings) {
	row := func(level, check, text string) {
		printBeside(w, fmt.Sprintf("%-8s %-14s ", oneLine(level), oneLine(check)), text)
	}
	for rest := all; len(rest) > 0; {
		n := slices.IndexFunc(rest, func(f *adminv1.Finding) bool { return f.Check != rest[0].Check })
		if n < 0 {
			n = len(rest)
		}
		check := rest[:n]
		rest = rest[n:]
		var hosts, texts []string
		for _, f := range check {
			if f.Level == doctor.OK {
				hosts, texts = append(hosts, f.Hosts...), append(texts, f.Text)
				continue
			}
			where := someOf(f.Hosts)
			if len(f.Groups) > 0 {
				where += ", group " + someOf(f.Groups)
			}
			row(f.Level, f.Check, where+": "+f.Text)
			row("", "", "fix: "+f.Fix)
		}
		if len(texts) == 0 || check.Count(doctor.Problem)+check.Count(doctor.Warning) > 0 {
			continue
		}
		text := strings.Join(texts, "; ")
		if hosts = slices.Compact(slices.Sorted(slices.Values(hosts))); len(hosts) > 1 {
			text = someOf(hosts)
		}
		row(doctor.OK, check[0].Check, text)
	}
	fmt.Fprintf(w, "\nproblems: %d, warnings: %d\n", all.Count(doctor.Problem), all.Count(doctor.Warning))
}

// printBeside prints a text after its label. On a terminal, it wraps the text beside the label.
func printBeside(w io.Writer, label, text string) {
	if s := screenOf(w); s != nil {
		fmt.Fprintln(w, wrapAfter(label, localTimes(oneLine(text)), s.columns()))
	} else {
		fmt.Fprintln(w, label+oneLine(text))
	}
}

// someOf lists the first few names.
func someOf(names []string) string {
	const most = 5
	if len(names) > most {
		return fmt.Sprintf("%s and %d more", strings.Join(names[:most], ", "), len(names)-most)
	}
	return strings.Join(names, ", ")
}
