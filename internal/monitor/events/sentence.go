package events

import (
	"cmp"
	"slices"
	"strings"

	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/site/health"
)

// Sentence describes an event in one line. It is built from the stored fields whenever the event
// is shown, so the wording can change. The result contains users' text, which is not escaped.
func Sentence(e *adminv1.Event) string {
	what, detail := describe(e)
	if detail != "" {
		what += ": " + detail
	}
	return strings.ReplaceAll(what, "\n", "; ")
}

// sentences has the events that need no code, by kind, action and outcome, or by kind and action,
// or by kind and outcome. The event's text follows.
var sentences = map[string]string{
	"quorum lose":          "Node {name} lost contact with the majority of the nodes",
	"quorum regain":        "Node {name} is in contact with the majority of the nodes again",
	"production move":      "Group {name} now runs on node {new}",
	"production takeover":  "Group {name} now runs on node {new}",
	"check ok":             "The recovery check {action} of {object} passed at recovery point {new}",
	"check failed":         "The recovery check {action} of {object} failed at recovery point {new}",
	"verification hash":    "Redoubt computed the hash of {object} at recovery point {new}",
	"verification ok":      "The disks of {object} are the same at both sites",
	"verification failed":  "The disks of {object} differ between the sites",
	"lock FreeLockedData":  "Node {node} refused to delete locked data of {object}",
	"lock ReadLockRecord":  "Node {node} cannot read its record of retention locks",
	"lock denied":          "Node {node} refused a command from {person}",
	"policy change":        "Group {name} is protected less well, as {person} asked",
	"detection change":     "Group {name} is no longer examined for ransomware",
	"detection suspect":    "Redoubt suspects that ransomware is encrypting {object}",
	"alert drop":           "Alert channel {name} dropped messages",
	"alert deliver ok":     "Alert channel {name} delivered a message",
	"alert deliver failed": "Alert channel {name} could not deliver a message",
	"archive upload ok":    "{person} archived recovery point {new} of {object}",
	"archive upload":       "{person} could not archive {object}",
	"archive verify ok":    "The archive of {object} passed its verification",
	"archive verify":       "The archive of {object} failed its verification",
	"archive collect ok":   "Redoubt cleaned up the archive",
	"archive collect":      "Redoubt could not clean up the archive",
	"archive stop":         "The archive schedule of {object} was removed",
	"archive reduce":       "The archive schedule of {object} was reduced",
	"log mismatch":         "Node {node} found that the event log has changed",
	"log " + actionTrim:    "The event log reached its size limit",
	"log " + actionOmit:    "{node} did not record some events",
	"log " + actionAccept:  "{person} accepted a break in the event log",

	"vcenter power_off ok":    "{person} powered off VM {new} of {object}",
	"vcenter power_off":       "{person} could not power off the VM of {object}",
	"vcenter power_on ok":     "{person} powered on VM {new} of {object}",
	"vcenter power_on":        "{person} could not power on the VM of {object}",
	"vcenter upload_image ok": "{person} uploaded the rescue image for VM {new} of {object}",
	"vcenter attach_image ok": "{person} set VM {new} of {object} to boot the rescue image",
	"vcenter attach_image":    "{person} could not boot the rescue image on the VM of {object}",
	"vcenter restore_boot ok": "{person} restored the boot order and CD drive of VM {new} of {object}",
	"vcenter empty_drive ok":  "{person} left the CD drive of VM {new} of {object} empty",
	"vcenter restore_boot":    "{person} could not restore the boot settings of the VM of {object}",
	"vcenter delete_image ok": "{person} deleted the rescue image of VM {new} of {object}",
	"vcenter create ok":       "{person} created VM {new} for {object}",
	"vcenter create":          "{person} could not create a VM for {object}",
}

func describe(e *adminv1.Event) (what, detail string) {
	who, object := actor(e.Person, e.Node), strings.Replace(e.Object, "/", " ", 1)
	if e.Object == Site {
		object = "the site"
	}
	switch {
	case e.Kind == KindAction:
		return describeCall(e, who)
	case e.Kind == KindRequest && slices.Contains(e.Codes, CodeLinkCreated):
		return "No approval was needed for a sign-in link", Name(e.Text)
	case e.Kind == KindRequest:
		return describeRequest(e, who)
	case e.Kind == KindJob, e.Kind == KindPlan:
		job := JobName(e.Action) + " of " + object
		if e.OldValue == "" && e.Outcome == Started {
			return "The " + job + " began, requested by " + who, e.Text
		}
		return "The " + job + " " + jobState(e.NewValue), Name(e.Text)
	case e.Kind == KindHealth && e.Action == ActionRemove:
		return "The problems of " + object + " are no longer reported", ""
	case e.Kind == KindHealth && e.OldValue == e.NewValue:
		return "The health of " + object + " is still " + e.NewValue, e.Text
	case e.Kind == KindHealth:
		return "The health of " + object + " changed to " + e.NewValue, e.Text
	case e.Kind == KindQuorum && e.Action == "start":
		return "Redoubt started on " + object, ""
	case e.Kind == KindLock && e.Action == ActionChange:
		return "The retention lock of " + object + " changed", e.NewValue + "; " + Name(e.Text)
	case e.Kind == KindLog && e.Action == actionOmit && e.Person != "":
		return "Too many calls of " + who + " had the outcome " + e.Outcome, e.Text
	case e.Kind == KindCheck && slices.Contains(e.Codes, health.CheckNotRun.Code):
		return "The recovery check " + e.Action + " of " + object + " could not run", e.Text
	}
	key := e.Kind + " " + e.Action
	if e.Kind == KindCheck { // The user names the script.
		key = e.Kind
	}
	text := cmp.Or(sentences[key+" "+e.Outcome], sentences[key], sentences[e.Kind+" "+e.Outcome],
		"{node} recorded an event about {object} ("+strings.TrimSpace(key+" "+e.Outcome)+")") // from a newer version
	return strings.NewReplacer("{person}", who, "{object}", object, "{name}", objectName(e.Object), "{node}", e.Node,
		"{action}", e.Action, "{new}", e.NewValue).Replace(text), e.Text
}

func describeRequest(e *adminv1.Event, who string) (what, detail string) {
	switch {
	case e.Outcome == Started:
		return "The " + Name(e.Text), "" // The text begins with "request".
	case e.NewValue == "pending": // The text of an approval lacks only its subject.
		return who + " " + e.Text, ""
	case e.NewValue == "cancelled":
		return who + " cancelled request " + e.Id + " to " + e.Text, ""
	}
	return "Request " + e.Id + " " + jobState(e.NewValue), e.Text
}

// JobName returns a noun for the Action of a job's or a plan's event.
func JobName(action string) string {
	names := map[string]string{"change-point": "change of recovery point", "commit": "failover commit", "cancel": "failover cancellation", "reverse": "setup of reverse replication"}
	return cmp.Or(names[action], strings.ReplaceAll(action, "-", " "))
}

// jobState completes a sentence about a job, a run or a request that has reached a state.
func jobState(state string) string {
	verbs := map[string]string{"done": "finished", "failed": "failed", "stopped": "stopped", "expired": "expired",
		"cancelled": "was cancelled", "cancelling": "is being cancelled", "undoing": "is being undone", "undone": "was undone"}
	return cmp.Or(verbs[state], "is "+state)
}
