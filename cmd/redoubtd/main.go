// Command redoubtd is Redoubt's daemon. Its configuration gives it its roles:
// source on a protected host, target on a node of the secondary site, relay
// to forward the writes of hosts, or runner to start VMs after a failover.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"log/slog"
	"os"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/archive"
	"github.com/redoubt-dr/redoubt/internal/base/errtext"
	"github.com/redoubt-dr/redoubt/internal/base/journald"
	"github.com/redoubt-dr/redoubt/internal/base/version"
	"github.com/redoubt-dr/redoubt/internal/daemon"
	"github.com/redoubt-dr/redoubt/internal/restore/dbquery"
	"github.com/redoubt-dr/redoubt/internal/restore/filerestore"
	"github.com/redoubt-dr/redoubt/internal/restore/guestfs/appliance"
	"github.com/redoubt-dr/redoubt/internal/server/hold"
	"github.com/redoubt-dr/redoubt/internal/server/remote"
	"github.com/redoubt-dr/redoubt/internal/server/rescue"
	"github.com/redoubt-dr/redoubt/internal/server/services"
	"github.com/redoubt-dr/redoubt/internal/share/agent"
	"github.com/redoubt-dr/redoubt/internal/site/config"
	"github.com/redoubt-dr/redoubt/internal/vm/snapshot"
)

// Exit codes.
const (
	exitOK     = 0
	exitFailed = 1 // it could not start, or an unrecoverable error ended it
	exitUsage  = 2 // bad flags or configuration
)

func main() { os.Exit(run()) }

func run() int {
	path := flag.String("config", "/etc/redoubt/redoubtd.yaml", "configuration file")
	check := flag.Bool("check", false, "check the configuration, the disks, the freeze scripts, the certificate and a node's key file, and exit")
	showVersion := flag.Bool("version", false, "print the version and exit")
	report := flag.Bool(services.ReportFlag, false, "internal: in a protected server's copy, tell the runner how far the boot has come")
	guard := flag.String(snapshot.GuardFlag, "", "internal: end the VM snapshots of the daemon with this run `directory`")
	cut := flag.String(snapshot.HolderFlag, "", "internal: take and end the snapshot of a Proxmox VM that this `file` describes")
	holdDir := flag.String(hold.Flag, "", "internal: hold and release a protected server's writes, with records in this `directory`")
	bootDir := flag.String(services.BootFlag, "", "internal: power off at boot if the protected server with this data `directory` has failed over")
	step := flag.String(services.StepFlag, "", "internal: run this `step` of a protected server's shutdown or boot")
	addressStep := flag.String(services.AddressFlag, "", "internal: run this `step` of the address rules inside a server or VM")
	order := flag.Bool(services.OrderFlag, false, "internal: protect or release this server, as the secondary site has asked")
	flag.Parse()
	switch {
	case *order:
		return exitCode(remote.RunHelper(context.Background(), *path))
	case *addressStep != "":
		return exitCode(services.RunAddressStep(context.Background(), *addressStep))
	case *report:
		return exitCode(services.ReportBoot(context.Background()))
	case *guard != "":
		return exitCode(snapshot.Guard(*guard, newLogger(config.Log{})))
	case *cut != "":
		return exitCode(snapshot.Hold(*cut, newLogger(config.Log{})))
	case *holdDir != "":
		return exitCode(hold.Main(*holdDir))
	case *bootDir != "":
		return exitCode(daemon.CheckServerAtBoot(*path, *bootDir))
	case *step != "":
		return exitCode(daemon.RunServerStep(*step, flag.Arg(0), flag.Arg(1)))
	case *showVersion || flag.NArg() == 1 && flag.Arg(0) == "version":
		fmt.Println("redoubtd", version.String())
		return exitOK
	case flag.NArg() == 2 && flag.Arg(0) == appliance.HelperArgument:
		if err := appliance.Main(flag.Arg(1)); err != nil {
			fmt.Fprintln(os.Stderr, err)
			return exitFailed
		}
		return exitOK
	case flag.NArg() == 1 && flag.Arg(0) == rescue.Argument:
		return exitCode(rescue.Main(daemon.RunRescue))
	case flag.NArg() == 1 && flag.Arg(0) == filerestore.HelperArgument:
		return exitCode(filerestore.ServeHelper(os.Stdin))
	case flag.NArg() == 1 && flag.Arg(0) == dbquery.HelperArgument:
		return exitCode(dbquery.ServeHelper(os.Stdin))
	case flag.NArg() == 1 && flag.Arg(0) == archive.HelperArgument:
		return exitCode(archive.ServeHelper(os.Stdin))
	case flag.NArg() <= 2 && flag.Arg(0) == agent.Argument:
		return exitCode(agent.Main(flag.Arg(1), newLogger(config.Log{})))
	case flag.NArg() > 0:
		fmt.Fprintf(journald.Stderr(slog.LevelError), "error: unexpected argument %q\nhint: redoubtd --config FILE\n", flag.Arg(0))
		return exitUsage
	}
	var flusher error
	if !*check {
		flusher = becomeFlusher()
	}
	easeScheduler()
	heedMemoryLimit()
	limitGarbage(100)
	l := daemon.NewProcess()
	cfg, err := config.Load(*path)
	if err != nil {
		complain(err)
		return exitUsage
	}
	if *check {
		running := runningStatus(cfg.AdminSocket())
		if err := checkRunningVersion(cfg.AdminSocket(), running); err != nil {
			complain(err)
			return exitUsage
		}
		warning, keyErr := daemon.CheckKey(cfg)
		if warning != "" {
			fmt.Fprintln(journald.Stderr(slog.LevelWarn), "warning:", warning)
		}
		if err := errors.Join(daemon.CheckCertificate(cfg, time.Now()), keyErr, checkScripts(cfg), checkGroups(cfg, running)); err != nil {
			complain(err)
			return exitUsage
		}
		fmt.Fprintln(journald.Stdout(slog.LevelInfo), *path, "is valid")
		return exitOK
	}
	log := newLogger(cfg.Log)
	if cfg.Source != nil {
		sayFlusher(log, flusher)
	}
	go feedWatchdog(context.Background()) // also while it stops
	return exitCode(l.Serve(cfg, log))
}

// exitCode also prints the error.
func exitCode(err error) int {
	if err != nil {
		complain(err)
		return exitFailed
	}
	return exitOK
}

func complain(err error) {
	w := journald.Stderr(slog.LevelError)
	fmt.Fprintln(w, "error:", errtext.Describe(err))
	if h := redoubt.Hint(err); h != "" {
		fmt.Fprintln(w, "hint:", h)
	}
}

func newLogger(c config.Log) *slog.Logger {
	var level slog.Level
	if err := level.UnmarshalText([]byte(c.Level)); err != nil {
		level = slog.LevelInfo
	}
	o := &slog.HandlerOptions{Level: level}
	return slog.New(journald.NewHandler(func(w io.Writer) slog.Handler {
		if c.Format == "json" {
			return slog.NewJSONHandler(w, o)
		}
		return slog.NewTextHandler(w, o)
	}))
}
