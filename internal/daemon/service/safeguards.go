package service

import (
	"context"

	"connectrpc.com/connect"

	"github.com/redoubt-dr/redoubt/internal/requests"
)

// A safeguard says when the calls of a method wait, and how a call that has waited is carried out.
type safeguard struct {
	// guard answers a call: it lets it through, or stores a request. nil: no call ever waits.
	guard func(context.Context, *guardedCall) (connect.AnyResponse, error)

	// obsolete returns why a request must never run, or "". nil: only if one of its groups is gone.
	obsolete func(*Service, *requests.Request) string
	// blocked reports whether a request that is ready must wait for something else. It may be nil.
	blocked func(*Service, *requests.Request) bool
	// execute carries a request out. nil: the method's handler does.
	execute func(*Service, context.Context, *requests.Request) error
}

// The reasons why a method never waits.
var (
	// A failover must work when only one person can be reached.
	partOfFailover = safeguard{}
	// The method neither deletes stored data nor gives anyone more rights.
	harmless = safeguard{}
	// The method takes rights away, which cannot wait during an attack.
	restricts = safeguard{}
	// The method acts on a host or a relay, which does not know the site's safeguards. It cannot
	// delete a recovery point.
	actsOnHost = safeguard{}
)

// safeguards classifies every method that may have side effects. The others never wait.
var safeguards = map[string]safeguard{
	// Deletions wait for the delay, and for approval if the site has approvers.
	"UnprotectGroup":       {guard: guardDeletePoints, obsolete: protectedAgain, execute: deletePoints},
	"ForgetGroup":          {guard: guardForget, obsolete: deletionUndone, blocked: stillHasPoints},
	"RemoveHost":           {guard: guardRemoveHost, obsolete: hostStays, blocked: stillHasGroups},
	"SetRetention":         {guard: guardSetRetention},
	methodDefaultRetention: {execute: applyDefaultRetention},
	"PutPolicy":            {guard: guardPolicyChange},
	"DeletePolicy":         {guard: guardPolicyChange},
	"LabelHost":            {guard: guardPolicyChange},
	"AcceptPolicy":         {guard: guardAcceptPolicy, obsolete: nothingToAccept, execute: acceptPolicy},
	"UnpinPoint":           {guard: guardUnpin, obsolete: pinChanged},
	"PinPoint":             {guard: guardPin},
	"CloseSuspicion":       {guard: guardCloseSuspicion},
	"DropBranch":           {guard: guardDropBranch},
	"SetSafeguards":        {guard: guardSetSafeguards, obsolete: safeguardsChanged},

	// These wait only for approval.
	"CreateToken":        {guard: guardCreateToken},
	"InviteToConsole":    {guard: guardInvite},
	"ApproveHost":        {guard: guardApproveHost, obsolete: applicantChanged},
	"RotateAuthority":    {guard: guardRotateAuthority},
	"AddNode":            needsApproval("add the node %s"),
	"RemoveNode":         needsApproval("remove the node %s"),
	"ReplaceNode":        needsApproval("replace and remove the node %s"),
	"AcceptLoss":         needsApproval("give up the unreadable recovery points of group %s"),
	"ConfirmClock":       needsApproval("confirm the clock of group %s, which lets its recovery points and holds expire"),
	"UnlockRetention":    {guard: guardUnlock, obsolete: lockIsFirm},
	"SetLockSettings":    needsApproval("change the settings of retention locks"),
	"InitKeys":           {guard: guardNewRecoveryKey},
	"RotateKeys":         {guard: guardNewRecoveryKey},
	"SetArchive":         {guard: guardSetArchive},
	"RemoveArchive":      needsApproval("stop archiving recovery points"),
	"AcceptEvents":       needsApproval("accept the damage to the event log"),
	"ForwardEvents":      {guard: guardForwardEvents},
	"PutAlertChannel":    {guard: guardPutAlertChannel},
	"DeleteAlertChannel": needsApproval("remove the alert channel %s"),
	"SetAlertTiming":     {guard: guardAlertTiming},

	"TestFailover": partOfFailover, "CleanupTest": partOfFailover, "PlannedFailover": partOfFailover, "UnplannedFailover": partOfFailover,
	"ChangeRecoveryPoint": partOfFailover, "CommitFailover": partOfFailover, "CancelFailover": partOfFailover, "CancelJob": partOfFailover,
	"ReverseReplicate": partOfFailover, "Failback": partOfFailover, "StartMachine": partOfFailover, "MapMachines": partOfFailover,
	"PutPlan": partOfFailover, "StartPlan": partOfFailover, "ConfirmPlanStep": partOfFailover, "CancelPlanRun": partOfFailover,
	"ResumePlanRun": partOfFailover, "CleanupPlanRun": partOfFailover, "RunPlanScript": partOfFailover,

	"ReadPoint": harmless, "ListFiles": harmless, "ReadFile": harmless, "ReadTree": harmless, "ListFileVersions": harmless,
	"StreamBranch": harmless, "ExportSeed": harmless, "ImportSeed": harmless,
	"AddBookmark": harmless, "AddBookmarkSet": harmless, "Barrier": harmless, "HoldPoint": harmless, "LockRetention": harmless,
	"PauseGroup": harmless, "ResumeGroup": harmless, "ProtectGroup": harmless, "ProtectMachine": harmless, "Resynchronise": harmless,
	"Verify": harmless, "Scrub": harmless, "RunCheck": harmless, "TestAlerts": harmless, "DrainNode": harmless,
	"SetLink": harmless, "DeleteLink": harmless, "ArchivePoint": harmless, "VerifyRecoveryKey": harmless,
	"DeletePlan":     harmless, // The event log keeps the text.
	"RenameHost":     harmless, // A certificate keeps its name, and an applicant still needs ApproveHost.
	"ApproveRequest": harmless, "CancelRequest": harmless,

	"DeleteToken": restricts, "DenyHost": restricts, "RevokeHost": restricts, "SignOutOfConsole": restricts,

	"CreateGroup": actsOnHost, "ChangeGroup": actsOnHost, "DeleteGroup": actsOnHost, "SetMachine": actsOnHost,
	"GrowDisk": actsOnHost, "RemoveDisk": actsOnHost, "DropSpool": actsOnHost,
}
