package events

import (
	"cmp"
	"regexp"
	"strings"
	"time"

	"google.golang.org/protobuf/reflect/protoreflect"

	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/site/calls"
	"github.com/redoubt-dr/redoubt/timeline"
)

// HeldPrefix begins the stored Text of a call that was not run, but became a request.
const HeldPrefix = "waits as request "

// phrases says what each audited call does. The key is the method, or the method and a field of
// the request that changes its meaning. A phrase begins with a verb in the imperative. In the rest,
// <type> is the event's object, and [text {field}] appears only if the request has that field.
var phrases = map[string]string{
	"SignIn":           "sign in to the console",
	"SignOut":          "sign out of the console",
	"Join":             "join the site",
	"InviteToConsole":  "create a sign-in link[ for {name}][ as {role}]",
	"SignOutOfConsole": "end the console sessions[ of {name}]",

	"DismissChecklistItem":         "dismiss the checklist item[ {name}]",
	"DismissChecklistItem restore": "restore the checklist item[ {name}]",

	"ReadPoint":        "export[ disk {disk} of][ branch {branch} of] <group>",
	"StreamBranch":     "export[ branch {id} of] <group>",
	"ListFiles":        "list files[ in {path}] of <group>",
	"ReadFile":         "download a file of <group>[: {path}]",
	"KeepLiveFiles":    "keep the files of <group> before a restore replaces them[: {path}]",
	"RestoreFiles":     "restore files of <group> onto its host[: {path}]",
	"ReadTree":         "download files of <group>[: {path}]",
	"ListFileVersions": "list the versions of a file of <group>[: {path}]",
	"RunCheck":         "start the recovery check[ {script}] of <group>",
	"Bisect":           "finish a search for the last good recovery point of <group>[ with the check {script}]",
	"Verify":           "start a verification of <group>[ with repair{repair}][, accepting its damage{accept_damage}]",
	"Verify stop":      "stop the verification of <group>",
	"CloseSuspicion":   "close the ransomware suspicion[ {number}] of <group>[ as a false alarm{false_alarm}]",

	"SetRetention":    "change the retention of <group>",
	"PinPoint":        "pin a recovery point of <group>[ as {name}]",
	"UnpinPoint":      "remove the pin[ {name}] of <group>",
	"HoldPoint":       "place the hold[ {name}] on <group>[ until {until}]",
	"AcceptLoss":      "accept the loss of the unreadable recovery points of <group>",
	"ConfirmClock":    "confirm the clock of <group>",
	"LockRetention":   "lock the retention of <group>",
	"UnlockRetention": "unlock the retention of <group>",
	"SetLockSettings": "change the settings of retention locks",
	"DropBranch":      "remove the branch[ {id}] of <group>",
	"AddBookmark":     "add the bookmark[ {name}] to <group>",
	"AddBookmarkSet":  "add the bookmark[ {name}] to several groups[: {groups}]",
	"Barrier":         "perform a step of the multi-group bookmark[ {name}] in <group>",

	"SetSafeguards":     "change the safeguards[, with a delay of {delay}][, with the approvers {approvers}][, without approvers{no_approvers}]",
	"ApproveRequest":    "approve the request[ {id}][ to run without delay{skip_delay}]",
	"CancelRequest":     "cancel the request[ {id}]",
	"CancelRequest all": "cancel all requests",
	"AcceptEvents":      "accept the damage to the event log",
	"ForwardEvents":     "change where events are forwarded",

	"TestFailover":        "start a test failover of <group>",
	"CleanupTest":         "clean up a test failover of <group>",
	"PlannedFailover":     "order a planned failover of <group>",
	"UnplannedFailover":   "order an unplanned failover of <group>",
	"ChangeRecoveryPoint": "change the failover of <group> to another recovery point",
	"CommitFailover":      "commit the failover of <group>",
	"CancelFailover":      "cancel the failover of <group>[ by force{force}]",
	"MoveProduction":      "move the production disks of <group>[ to node {node}]",
	"ReverseReplicate":    "start reverse replication of <group>",
	"Failback":            "order the failback of <group>[ by force{force}][ without comparing the disks{unproven}]",
	"StartVMFailback":     "order the failback of <group> through vCenter[ by force{force}][ to a new VM if the old one is gone{create_vm}]",
	"Rollback":            "roll <group> back",
	"Resynchronise":       "start a resynchronisation of <group>",
	"CancelJob":           "cancel the job[ {id}] of <group>",

	"StartMachine":          "start the VM of <group>",
	"MapMachines":           "change the VM mapping[ of {object}]",
	"SetMachine":            "record which VM uses <group>",
	"ProtectMachine":        "protect the VM[ {name}][ on {host}]",
	"ProtectMachine cancel": "cancel protecting the VM[ {name}]",
	"ProtectMachine server": "protect the server[ {host}]",
	"ReleaseMachine":        "release the VM[ {name}][ on {host}]",
	"ReleaseMachine cancel": "cancel releasing the VM[ {name}]",
	"ReleaseMachine server": "release the server[ {host}]",

	"ConnectVCenter":     "connect the site to vCenter",
	"DisconnectVCenter":  "disconnect the site from vCenter",
	"ForgetVCenterMatch": "delete the record of the VM of <group>",

	"CreateGroup":                  "set up <group>",
	"ChangeGroup":                  "change <group>",
	"DeleteGroup":                  "remove <group> from its host",
	"ForgetGroup":                  "remove <group> from the site",
	"PauseGroup":                   "pause <group>[: {reason}]",
	"ResumeGroup":                  "resume <group>",
	"ProtectGroup":                 "protect <group> again",
	"UnprotectGroup":               "stop protecting <group>[: {reason}]",
	"UnprotectGroup delete_points": "delete the recovery points of <group>, ending its protection[: {reason}]",
	"GrowDisk":                     "enlarge the disk[ {disk}] of <group>",
	"RemoveDisk":                   "remove the disk[ {disk}] from <group>",
	"ShareDisk":                    "share the disk[ {disk}] of <group> over iSCSI",
	"UnshareDisk":                  "stop sharing the disk[ {disk}] of <group> over iSCSI",
	"SetLink":                      "set <bandwidth limit>",
	"DeleteLink":                   "remove <bandwidth limit>",
	"DropSpool":                    "remove the relay's spool of <group>[ by force{force}]",
	"ExportSeed":                   "export a seed of <group>",
	"UnlockSeed":                   "decrypt a seed of <group>",
	"ImportSeed":                   "start importing a seed of <group>",
	"ImportSeed last":              "import a seed of <group>",

	"TestAlerts":         "test the alerts[ of channel {name}]",
	"PutAlertChannel":    "set up the alert channel[ {name}]",
	"DeleteAlertChannel": "remove the alert channel[ {name}]",
	"SetAlertTiming":     "change the timing of alerts",
	"SetArchive":         "set up the archive",
	"RemoveArchive":      "stop archiving recovery points",
	"CheckSetting":       "compare a setting with the site's",
	"ArchivePoint":       "start archiving <group>",

	"CreateToken":       "create a join token[ for {name}][ with the role {role}]",
	"DeleteToken":       "remove <token>",
	"ApproveHost":       "approve <host>",
	"DenyHost":          "reject <host>",
	"RenameHost":        "rename <host>[ to {to}]",
	"RevokeHost":        "revoke <host>",
	"RemoveHost":        "remove <host>",
	"LabelHost":         "change the labels of <host>",
	"RotateAuthority":   "rotate the site's certificate authority",
	"InitKeys":          "create the site's keys",
	"VerifyRecoveryKey": "check the recovery key",
	"RotateKeys":        "rotate the site's keys",

	"AddNode":          "add <node>",
	"DrainNode":        "start draining <node>",
	"DrainNode cancel": "stop draining <node>",
	"ReplaceNode":      "replace <node>[ with {with}][, accepting data loss{accept_loss}]",
	"RemoveNode":       "remove <node>[ by force{force}][, accepting data loss{accept_loss}][, giving up {lose_segments} segments]",
	"Scrub":            "start a scrub[ of {object}]",

	"PutPolicy":              "save <policy>",
	"DeletePolicy":           "remove <policy>",
	"AcceptPolicy":           "accept the weaker settings of policies[ for {groups}]",
	"EditPolicies":           "change the policies",
	"PutPlan":                "save <plan>",
	"DeletePlan":             "remove <plan>",
	"StartPlan":              "start <plan>[ ({kind})]",
	"ConfirmPlanStep":        "confirm the step[ {step}] of <plan>",
	"ConfirmPlanStep refuse": "refuse the step[ {step}] of <plan>",
	"CancelPlanRun":          "cancel a run of <plan>",
	"ResumePlanRun":          "resume a run of <plan>[, skipping {skip}]",
	"CleanupPlanRun":         "clean up a run of <plan>",
	"RunPlanScript":          "run the script[ {script}][ for the plan run {run}]",
}

var irregularPast = map[string]string{"cancel": "cancelled", "commit": "committed", "pin": "pinned", "run": "ran", "set": "set", "stop": "stopped"}

func describeCall(e *adminv1.Event, who string) (what, detail string) {
	phrase, detail := phraseOf(e), e.Text
	if e.Action == "Join" {
		who, detail = actor(cmp.Or(e.Person, "anonymous"), ""), Name(detail)
	}
	switch {
	case e.Outcome == Denied:
		return who + " was not allowed to " + phrase, detail
	case e.Outcome != OK:
		return who + " could not " + phrase, detail
	case strings.HasPrefix(detail, HeldPrefix):
		return who + " asked to " + phrase + " (" + detail + ")", ""
	case detail != "":
		phrase += " (" + detail + ")"
	}
	verb, rest, _ := strings.Cut(phrase, " ")
	return who + " " + cmp.Or(irregularPast[verb], strings.TrimSuffix(verb, "e")+"ed") + " " + rest, ""
}

var placeholder = regexp.MustCompile(`<(.+?)>|\[(.*?)\{(\w+)\}(.*?)\]`)

func phraseOf(e *adminv1.Event) string {
	phrase, fields := phrases[e.Action], requestFields(e)
	switch {
	case calls.Named(e.Action).ReadOnly: // Only its refusal is recorded.
		return "view the site"
	case phrase == "":
		return "call " + e.Action
	}
	for name := range fields {
		phrase = cmp.Or(phrases[e.Action+" "+name], phrase)
	}
	kind, object, named := strings.Cut(e.Object, "/")
	if named {
		fields["object"] = kind + " " + object
	}
	return placeholder.ReplaceAllStringFunc(phrase, func(found string) string {
		m := placeholder.FindStringSubmatch(found)
		switch value, set := fields[m[3]]; {
		case set:
			return m[2] + value + m[4]
		case m[1] == "":
			return ""
		case named:
			return m[1] + " " + object
		}
		return "a " + m[1]
	})
}

// requestFields reads a stored request, which has NAME=VALUE for each field that is set, in the
// order of the schema. Values are not quoted, so each field is looked for separately: no value can
// hide that another field is set. Booleans are returned as empty strings.
func requestFields(e *adminv1.Event) map[string]string {
	values := map[string]string{}
	method := adminv1.File_admin_v1_admin_proto.Services().ByName("AdminService").Methods().ByName(protoreflect.Name(e.Action))
	if method == nil {
		return values
	}
	fields := method.Input().Fields()
	label := func(i int) string { return " " + string(fields.Get(i).Name()) + "=" }
	for i := range fields.Len() {
		_, value, set := strings.Cut(" "+e.NewValue, label(i))
		if !set {
			continue
		}
		for later := i + 1; later < fields.Len(); later++ {
			value, _, _ = strings.Cut(value, label(later))
		}
		if fields.Get(i).Kind() == protoreflect.BoolKind {
			value = ""
		} else if d, err := time.ParseDuration(value); err == nil && d > 0 && fields.Get(i).Message() != nil {
			value = timeline.FormatSpan(d)
		}
		values[string(fields.Get(i).Name())] = value
	}
	return values
}
