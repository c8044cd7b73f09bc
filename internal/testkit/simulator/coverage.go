package simulator

import (
	"fmt"
	"slices"

	"github.com/redoubt-dr/redoubt/internal/site/calls"
)

// Every command of redoubt must be drawn by a move in draw.go, or be in one of these tables.

// commandsOfSteps are run by steps that do more than run a command.
var commandsOfSteps = []string{"protect", "disk add", "disk grow", "node add", "node replace", "node alone", "rescue", "key rotate", "key verify", "events accept"}

// readOnlyCommands change nothing that a daemon uses.
var readOnlyCommands = []string{
	"status", "report", "points", "version", "help", "debug man", "doctor", "site show", "config check", "config show", "disk list", "group list", "group show",
	"host list", "job list", "job show", "node list", "branch list", "link list", "relay list", "token list",
	"export", "export list", "export decrypt", "files restore", "files cat", "files get", "files ls", "files diff", "files find", "files versions", "failover receipt", "retention plan", "retention show",
	"suspicion list",
	"events", "events export", "events verify",
	"check list", "check receipt", "check verify-receipt", "seed verify",
	"plan dry-run", "plan list", "plan show", "plan status", "plan validate",
	"policy dry-run", "policy explain", "policy list", "policy show", "policy status", "policy validate", "policy versions",
	"site export", "key status", "key generate",
	"request list", "request show", "safeguards show",
	"vcenter list", "vcenter status",
	"archive status", "alert list", "alert incidents", "alert deliveries",
	"vm check", "vm definition", "vm list", "vm screenshot", "vm status",
	"archive points", "archive restore", "archive serve", "archive files ls", "archive files get", "archive verify",
	"debug catalog dump", "debug catalog verify", "debug index dump", "debug index verify", "debug journal dump", "debug journal verify",
	"debug segment dump", "debug segment verify", "debug spool dump", "debug spool verify",
}

// ReadOnly reports whether a command changes nothing that a daemon uses.
func ReadOnly(command string) bool { return slices.Contains(readOnlyCommands, command) }

// commandsLeftOut lists the other commands, by the reason.
var commandsLeftOut = map[string][]string{
	"needs a mail or web server":            {"alert setup", "alert test", "alert remove", "site apply"},
	"needs megabytes of encrypted writes":   {"suspicion dismiss", "suspicion resolve"},
	"is done when the site is created":      {"key init"},
	"needs the certificates of people":      {"approve"},
	"needs an S3 server and a site":         {"archive setup", "archive now", "archive remove", "archive restore-settings"},
	"needs a vCenter":                       {"vcenter connect", "vcenter disconnect", "vcenter forget"},
	"changes only what is shown":            {"site checklist"},
	"needs a syslog server":                 {"events forward"},
	"needs libvirt":                         {"vm hook", "vm map", "vm prepare-guest", "vm protect", "vm release", "vm start"},
	"needs a script or libvirt":             {"check run", "check bisect"},
	"needs the kernel's NBD driver":         {"disk attach", "disk detach", "disk share", "disk unshare"},
	"needs systemd or ssh":                  {"site init", "join", "host install", "server check", "server protect", "server release", "server rescue-image"},
	"starts processes of its own":           {"demo", "debug crashtest", "crashtest-worker"},
	"is about people who use the console":   {"console", "console invite", "console sign-out"},
	"is the same call as protect":           {"group create", "group adopt"},
	"changes certificates, and not content": {"ca init", "ca issue", "ca delegate", "site rotate", "renew", "token create", "token remove", "host approve", "host deny", "host remove", "host rename", "host revoke"},
}

// callsLeftOut lists the calls that no simulated command reaches, with the reason.
var callsLeftOut = map[string]string{
	"RunPlanScript": "starts a process, which would stop the simulated clock",
}

// CheckCoverage compares the tables with the commands of redoubt, such as "failover commit", and
// with the calls of the admin RPC that may have side effects. A call is simulated if its command is.
// CheckCoverage returns what does not fit.
func CheckCoverage(commands []string) (problems []string) {
	listed := slices.Concat(commandsOfSteps, readOnlyCommands)
	for _, names := range commandsLeftOut {
		listed = append(listed, names...)
	}
	for _, name := range commands {
		if !slices.Contains(listed, name) && !drawn(name) {
			problems = append(problems, fmt.Sprintf("the simulator does not know \"redoubt %s\": give it a move in draw.go, or list it in coverage.go", name))
		}
	}
	for name, call := range calls.All() {
		if !call.ReadOnly && callsLeftOut[name] == "" && !slices.Contains(commands, call.Command) {
			problems = append(problems, fmt.Sprintf("the simulator does not know the call %s: name its command in internal/site/calls/table.go", name))
		}
	}
	for _, name := range listed {
		if !slices.Contains(commands, name) {
			problems = append(problems, fmt.Sprintf("coverage.go lists \"redoubt %s\", which does not exist", name))
		}
	}
	return problems
}

// drawn reports whether a move runs the command. The careless operator then runs it too.
func drawn(command string) bool { return len(waysToRun(command)) > 0 }
