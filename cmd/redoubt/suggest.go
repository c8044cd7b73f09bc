package main

// otherNames has the hint for words that people try as commands, and that resemble no command
// or the wrong one.
var otherNames = map[string]string{
	"support":   "to write a support archive, run redoubt doctor --bundle",
	"bundle":    "to write a support archive, run redoubt doctor --bundle",
	"diagnose":  "to find problems and their fixes, run redoubt doctor",
	"logs":      logsHint,
	"log":       logsHint,
	"restore":   restoreHint,
	"recover":   restoreHint,
	"unprotect": "did you mean group unprotect? For a VM, run redoubt vm release",
}

const (
	logsHint    = "for the site's history, run redoubt events; for this daemon's log, run journalctl -u redoubtd"
	restoreHint = "to restore files, run redoubt files restore; for a disk image, redoubt export --to; to run a group at the secondary site, redoubt failover"
)
