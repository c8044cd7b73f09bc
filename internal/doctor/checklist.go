package doctor

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/redoubt-dr/redoubt"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/safeguard/keyring"
	"github.com/redoubt-dr/redoubt/internal/site/checklist"
)

// wantedNodes is the size of the smallest site that keeps its quorum after losing a node.
const wantedNodes = 3

// Progress is how far a site has been set up. It comes from the catalog, so all nodes agree on it.
type Progress struct {
	Dismissed map[string]checklist.Dismissal

	Hosts        int // approved, and have reported to the site
	WaitingHosts int // have joined, but need approval
	Groups       int // protected, or on their first copy
	Recoverable  int // of those, the ones whose first copy is complete
	Keys         keyring.Status
	Channels     int // that carry alerts
	Delivering   int // of those, the ones that have delivered a message and do not fail
	Nodes        int // active
	HasArchive   bool

	// These name some of the Groups.
	Untested    []string // have not passed a test failover
	Unlocked    []string // have no retention lock
	Unarchived  []string // have no sound point in the archive
	Unscheduled []string // are archived by no policy

	Errors map[string]error // why an item cannot be judged, by its name
}

// Checklist returns one finding for each item of the site's checklist, in its order. None of them is
// a Problem, because a site may do without any item.
func (p *Progress) Checklist() (out Findings) {
	for _, name := range checklist.Items {
		f := p.judge(name)
		if err := p.Errors[name]; err != nil {
			f = todo(f.Check, Warning, false, "the checklist item "+name+" cannot be checked: "+err.Error(), "fix the problems that redoubt status reports")
		}
		f.Item.Name = name
		if d, ok := p.Dismissed[name]; ok && f.Item.State == checklist.Open {
			f.Item.State, f.Level = checklist.Dismissed, Note
			f.Text += fmt.Sprintf(" (dismissed by %s on %s)", d.By, d.Time.UTC().Format(time.DateOnly))
			f.Fix += "; to undo the dismissal, run redoubt site checklist --restore " + name
		}
		out = append(out, f)
	}
	return out
}

func todo(check, level string, started bool, text, fix string) *adminv1.Finding {
	return &adminv1.Finding{Check: check, Level: level, Text: text, Fix: fix, Item: &adminv1.ChecklistItem{State: checklist.Open, Started: started}}
}

func done(check, format string, v ...any) *adminv1.Finding {
	return &adminv1.Finding{Check: check, Level: OK, Text: fmt.Sprintf(format, v...), Item: &adminv1.ChecklistItem{State: checklist.Done}}
}

func (p *Progress) judge(item string) *adminv1.Finding {
	const addHost = "run redoubt token create, then the redoubt join command that it prints on the host"
	switch item {
	case checklist.Host:
		switch {
		case p.Hosts > 0:
			return done(Setup, "%s joined the site", counted(p.Hosts, "host has", "hosts have"))
		case p.WaitingHosts > 0:
			return todo(Setup, Note, true, "a host is waiting for approval", "compare its fingerprint with redoubt host list, then run redoubt host approve NAME")
		}
		return todo(Setup, Note, false, "no host has connected to the site", addHost)
	case checklist.Protect:
		switch {
		case p.Recoverable > 0:
			return done(Setup, "%s recovery points", counted(p.Recoverable, "group has", "groups have"))
		case p.Groups > 0:
			return todo(Setup, Note, true, "the first copy has not finished, so nothing can be recovered yet", "follow its progress with redoubt status")
		}
		return todo(Setup, Note, false, "nothing is protected", "on a host, run redoubt protect PATH, redoubt vm protect NAME or redoubt server protect")
	case checklist.Key:
		return judgeKeys(p.Keys)
	case checklist.Alert:
		switch {
		case p.Delivering > 0:
			return done(Alerts, "%s delivered a message", counted(p.Delivering, "alert channel has", "alert channels have"))
		case p.Channels > 0:
			return todo(Alerts, Warning, true, "no alert channel is known to deliver messages", "on a node, run redoubt alert test")
		}
		return todo(Alerts, Warning, false, "no alert channel is set up, so Redoubt cannot send alerts", "run redoubt alert setup --email ADDRESS --smtp HOST, then redoubt alert test")
	case checklist.Test:
		const fix = "run redoubt failover test GROUP, check the copy, then run redoubt failover cleanup GROUP"
		switch len(p.Untested) {
		case p.Groups:
			return todo(Setup, Note, false, "no protected group has passed a test failover", fix)
		case 0:
			return done(Setup, "%s passed a test failover", counted(p.Groups, "group has", "groups have"))
		}
		return todo(Setup, Note, false, p.some(p.Untested, "not passed a test failover"), fix)
	case checklist.Nodes:
		if p.Nodes >= wantedNodes {
			return done(Setup, "the site has %d nodes", p.Nodes)
		}
		return todo(Setup, Note, false, fmt.Sprintf("the site has %s, so it stops if a node fails", counted(p.Nodes, "node", "nodes")),
			"run redoubt token create --role target, then the redoubt join command that it prints on each new node")
	case checklist.Lock:
		const fix = "run redoubt retention lock GROUP PERIOD"
		switch len(p.Unlocked) {
		case p.Groups:
			return todo(Setup, Note, false, "no group has a retention lock, so an intruder could delete recovery points", fix)
		case 0:
			return done(Setup, "%s a retention lock", counted(p.Groups, "group has", "groups have"))
		}
		return todo(Setup, Note, false, p.some(p.Unlocked, "no retention lock"), fix)
	}
	return p.judgeArchive()
}

func (p *Progress) judgeArchive() *adminv1.Finding {
	const archiveNow = "run redoubt archive now GROUP --keep PERIOD"
	switch {
	case !p.HasArchive:
		return todo(Setup, Note, false, "there is no archive, so no copy outlives the loss of both sites", "run redoubt archive setup --bucket URL")
	case len(p.Unarchived) == p.Groups:
		return todo(Setup, Note, true, "the archive is set up, but has no recovery point yet", archiveNow+", and add the key archive to a policy")
	case len(p.Unscheduled) > 0:
		return todo(Setup, Note, true, p.some(p.Unscheduled, "no schedule for archiving"), "add the key archive to a policy that matches these groups")
	case len(p.Unarchived) > 0:
		return todo(Setup, Note, true, p.some(p.Unarchived, "no recovery point in the archive yet"), archiveNow+", or wait for the schedule")
	}
	return done(Setup, "%s a schedule for archiving, and a recovery point in the archive", counted(p.Groups, "group has", "groups have"))
}

// some returns a text such as "2 of 5 groups have no retention lock: db, web".
func (p *Progress) some(groups []string, lack string) string {
	const shown = 5
	verb, names := "have", strings.Join(groups[:min(len(groups), shown)], ", ")
	if len(groups) == 1 {
		verb = "has"
	} else if len(groups) > shown {
		names += " and others"
	}
	return fmt.Sprintf("%d of %s %s %s: %s", len(groups), counted(p.Groups, "group", "groups"), verb, lack, names)
}

// judgeKeys reminds of a recovery key that may never have been saved. Health reports missing keys.
func judgeKeys(st keyring.Status) *adminv1.Finding {
	const verify, unencrypted, initKeys = "run redoubt key verify --key FILE", "stored data is not encrypted", "run redoubt key init"
	switch {
	case st.Pending.Public != "":
		return todo(Encryption, Warning, true, "a key rotation is waiting until its new recovery key is verified", verify)
	case !st.Exists:
		return todo(Encryption, Note, false, unencrypted, initKeys)
	case st.Verified.IsZero():
		return todo(Encryption, Warning, true, "the saved copy of the recovery key has never been verified", verify)
	case !st.Encrypt: // The key is for the archive.
		f := done(Encryption, unencrypted)
		f.Level, f.Fix = Note, initKeys
		return f
	}
	return done(Encryption, "new data is encrypted, and the recovery key was verified")
}

func counted(n int, one, many string) string {
	if n == 1 {
		return "1 " + one
	}
	return fmt.Sprint(n, " ", many)
}

// Items returns the findings of the checklist. It fails if there are none, as in an older daemon's answer.
func (fs Findings) Items() (Findings, error) {
	items := slices.DeleteFunc(slices.Clone(fs), func(f *adminv1.Finding) bool { return f.Item == nil })
	if len(items) == 0 {
		return nil, &redoubt.Error{Op: "show the checklist", Err: fmt.Errorf("redoubtd is too old to have one: %w", redoubt.ErrVersion), Hint: "upgrade it; see docs/guides/upgrade.md"}
	}
	return items, nil
}
