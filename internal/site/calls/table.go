package calls

import adminv1 "github.com/redoubt-dr/redoubt/admin/v1"

// table has one row for each method of the schema. Call explains the columns.
var table = map[string]Call{
	"GetStatus":   {By: anyDaemon},
	"Diagnose":    {By: anyDaemon},
	"ListExports": {By: anyDaemon},
	"PreviewCall": {By: anyDaemon}, // Its handler applies the row of the previewed call.

	"DismissChecklistItem": {By: node, Op: "change the checklist item", Loss: DestroysNothing, Safeguard: Harmless, Object: "checklist", Command: "site checklist"},

	"ListPoints":    {By: node, Op: "list the recovery points of"},
	"ReadPoint":     {By: node, Op: "read a recovery point of", Loss: DestroysNothing, Safeguard: Harmless, Command: "export"},
	"ListBookmarks": {By: node, Op: "list the bookmarks of", Variant: &Variant{When: asksHost, By: groupHostOrNode, Op: "list the bookmarks of"}},
	"RunCheck":      {By: node, Op: "check group", Forward: forward(ToNamedNode, client.RunCheck), Loss: DestroysNothing, Safeguard: Harmless, Command: "check run"},
	"Bisect": {By: node, Op: "find the last good recovery point of", Rights: hostsToo, Loss: DestroysNothing, Safeguard: Harmless, Command: "check bisect",
		Variant: &Variant{When: searchesByFile, By: groupHostOrNode, Op: "find the last good recovery point of", AtHost: Operators}},
	"ListChecks": {By: node, Op: "list the recovery checks of"},

	"WatchSite":     {By: node, Op: "watch the site"},
	"GetLagHistory": {By: node, Op: "show the lag history"},
	"GetReport":     {By: node, Op: "write the report"},
	"GetTimeline":   {By: node, Op: "show the timeline of"},
	"ResolvePoint":  {By: node, Op: "find a recovery point of"},
	"ListFiles":     {By: groupHostOrNode, Op: "list the files of", Rights: hostsToo, Quorum: QuorumOptional, AtHost: Operators, Loss: DestroysNothing, Safeguard: Harmless, Command: "files ls"},
	"ReadFile":      {By: groupHostOrNode, Op: "read a file of", Rights: hostsToo, AtHost: Operators, Loss: DestroysNothing, Safeguard: Harmless, Command: "files get"},
	"ReadTree":      {By: groupHostOrNode, Op: "read a directory of", Rights: hostsToo, AtHost: Operators, Loss: DestroysNothing, Safeguard: Harmless, Command: "files get"},

	"ListSuspicions": {By: node, Op: "list suspicions"},
	"CloseSuspicion": {By: node, Op: "close a suspicion of", Loss: Assessed, Safeguard: Delayed, Command: "suspicion dismiss"},

	"ListFileVersions": {By: groupHostOrNode, Op: "find the versions of a file of", Rights: hostsToo, AtHost: Operators, Loss: DestroysNothing, Safeguard: Harmless, Command: "files versions"},
	"RestoreFiles":     {By: groupHostOrNode, Op: "restore files of", Forward: forward(ToWritingHost, client.RestoreFiles), Quorum: QuorumUnused, AtHost: Nodes, Loss: DestroysNothing, Safeguard: ActsOnHost, Command: "files restore"},
	"KeepLiveFiles":    {By: host, Op: "restore files of", AtHost: RootOnly, Loss: Assessed, Safeguard: Harmless, Command: "files restore"},

	"ListEvents":   {By: node, Op: "list events"},
	"VerifyEvents": {By: node, Op: "verify the event log"},
	"AcceptEvents": {By: node, Op: "accept the event log", Loss: DestroysNothing, Safeguard: NeedsApproval, Command: "events accept",
		Summary: "accept the damage to the event log"},
	"ForwardEvents":      {By: node, Op: "forward events", Loss: DestroysNothing, Safeguard: Delayed, Command: "events forward"},
	"GetEventForwarding": {By: node, Op: "show where events are forwarded"},

	"GetRetention":  {By: node, Op: "show the retention policy of"},
	"PlanRetention": {By: node, Op: "preview a retention policy for"},
	"SetRetention":  {By: node, Op: "set the retention policy of", Loss: Assessed, Safeguard: Delayed, Command: "retention set"},
	"PinPoint":      {By: node, Op: "pin a recovery point of", Loss: Assessed, Safeguard: Delayed, Command: "retention pin"},
	"UnpinPoint":    {By: node, Op: "unpin a recovery point of", Loss: Assessed, Safeguard: Delayed, Command: "retention unpin"},
	"HoldPoint":     {By: node, Op: "hold a recovery point of", Rights: keepersToo, Loss: DestroysNothing, Safeguard: Harmless, Command: "retention hold"},
	"AcceptLoss": {By: node, Op: "give up the unreadable recovery points of group", Loss: DestroysNothing, Safeguard: NeedsApproval, Command: "retention accept-loss",
		Summary: "give up the unreadable recovery points of group %s"},
	"ConfirmClock": {By: node, Op: "confirm that the clocks are correct before deleting expired recovery points of group", Rights: confirmsClock, Loss: Assessed, Safeguard: NeedsApproval, Command: "retention confirm",
		Summary: "confirm the clock of group %s, which lets its recovery points and holds expire"},

	"LockRetention":   {By: node, Op: "lock the retention of", Loss: Assessed, Safeguard: Harmless, Command: "retention lock"},
	"UnlockRetention": {By: node, Op: "withdraw the retention lock of", Loss: DestroysNothing, Safeguard: NeedsApproval, Command: "retention unlock"},
	"GetLockSettings": {By: node, Op: "show the settings of retention locks"},
	"SetLockSettings": {By: node, Op: "change the settings of retention locks", Rights: limitsLocks, Loss: DestroysNothing, Safeguard: NeedsApproval, Command: "retention lock-settings",
		Summary: "change the settings of retention locks"},

	"GetSafeguards":  {By: node, Op: "show the safeguards"},
	"SetSafeguards":  {By: node, Op: "change the safeguards", Loss: DestroysNothing, Safeguard: Delayed, Command: "safeguards set"},
	"ListRequests":   {By: node, Op: "list requests"},
	"ApproveRequest": {By: node, Op: "approve request", Rights: keepersToo, Loss: Assessed, Safeguard: Harmless, Command: "approve"},
	"CancelRequest":  {By: node, Op: "cancel request", Rights: keepersToo, Loss: DestroysNothing, Safeguard: Harmless, Command: "request cancel"},

	"TestFailover":        {By: node, Op: "start a test failover of", Forward: forward(ToNamedNode, client.TestFailover), Loss: DestroysNothing, Safeguard: PartOfFailover, Urgent: true, Command: "failover test"},
	"CleanupTest":         {By: node, Op: "clean up a test failover of", Forward: forward(ToTestNode, client.CleanupTest), Quorum: QuorumUnused, Loss: Assessed, Safeguard: PartOfFailover, Command: "failover cleanup"}, // It frees this node in any case, and has a time limit of its own.
	"PlannedFailover":     {By: node, Op: "start the planned failover of", Forward: forward(ToNamedNode, client.PlannedFailover), Loss: Assessed, Safeguard: PartOfFailover, Urgent: true, Command: "failover planned"},
	"UnplannedFailover":   {By: node, Op: "start the unplanned failover of", Forward: forward(ToNamedNode, client.UnplannedFailover), Loss: Assessed, Safeguard: PartOfFailover, Urgent: true, Command: "failover unplanned"},
	"ChangeRecoveryPoint": {By: node, Op: "change the recovery point of", Forward: forward(ToWriter, client.ChangeRecoveryPoint), Loss: Assessed, Safeguard: PartOfFailover, Urgent: true, Command: "failover change"},
	"CommitFailover":      {By: node, Op: "commit the failover of", Loss: DestroysNothing, Safeguard: PartOfFailover, Urgent: true, Command: "failover commit"},
	"MoveProduction":      {By: node, Op: "move the production disks of", Forward: forward(ToNamedNode, client.MoveProduction), Loss: DestroysNothing, Safeguard: PartOfFailover, Command: "failover move"},
	"CancelFailover": {By: node, Op: "cancel the failover of", Forward: forward(ToWriter, client.CancelFailover), Loss: Assessed, Safeguard: PartOfFailover, Urgent: true, Command: "failover cancel",
		Variant: &Variant{When: forced, By: stoppedHost, Op: "re-enable writes to group", AtHost: Operators}},
	"ReverseReplicate":  {By: node, Op: "start reverse replication of", Forward: forward(ToWriter, client.ReverseReplicate), Loss: Assessed, Safeguard: PartOfFailover, Command: "reverse"},
	"Failback":          {By: node, Op: "start the failback of", Forward: forward(ToWriter, client.Failback), Loss: Assessed, Safeguard: PartOfFailover, Urgent: true, Command: "failback"},
	"StartVMFailback":   {By: node, Op: "start the failback of", Forward: forward(ToWriter, client.StartVMFailback), Loss: Assessed, Safeguard: PartOfFailover, Urgent: true, Command: "failback"}, // The caller never sees the rescue token.
	"Rollback":          {By: node, Op: "roll back group", Loss: Assessed, Safeguard: PartOfFailover, Urgent: true, Command: "rollback"},
	"CheckFailover":     {By: node, Op: "check a failover of", Forward: forward(ToFailoverNode, client.CheckFailover), Quorum: QuorumUnused}, // It reports a missing quorum itself.
	"CheckReachability": {By: anyDaemon},
	"Resynchronise":     {By: node, Op: "resynchronise", Loss: KeepsReplaced, Safeguard: Harmless, Command: "resync"},
	"ListJobs":          {By: node, Op: "list jobs"},
	"GetJob":            {By: node, Op: "show a job of"},
	"CancelJob":         {By: node, Op: "cancel a job of", Loss: DestroysNothing, Safeguard: PartOfFailover, Command: "job cancel"},

	"StartMachine":        {By: node, Op: "start the VM of", Forward: forward(ToExportNode, client.StartMachine), Loss: Assessed, Safeguard: PartOfFailover, Urgent: true, Command: "vm start"},
	"GetPlacement":        {By: node, Op: "find the VM of"},
	"GetScreenshot":       {By: node, Op: "take a screenshot of"},
	"MapMachines":         {By: node, Op: "change the VM mapping", Loss: DestroysNothing, Safeguard: PartOfFailover, Command: "vm map"},
	"ListMachineMappings": {By: node, Op: "show the VM mappings"},
	"CheckMachines":       {By: node, Op: "check VMs", Quorum: QuorumRequired}, // It records its verdicts.

	"GetLossReceipt": {By: groupHostOrNode, Op: "get the loss receipt of", Rights: hostsToo},
	"ListBranches":   {By: groupHostOrNode, Op: "list the branches of"},
	"DropBranch":     {By: groupHostOrNode, Op: "drop a branch of", AtHost: Nodes, Loss: Assessed, Safeguard: Delayed, Command: "branch remove"},
	"StreamBranch":   {By: branchHolder, Op: "read a branch of", AtHost: Operators, Loss: DestroysNothing, Safeguard: Harmless, Command: "export"},

	"Verify": {By: verifier, Op: "verify group", Forward: forward(ToGroupHost, client.Verify), Quorum: QuorumOptional, AtHost: Operators, Loss: KeepsReplaced, Safeguard: Harmless, Command: "verify",
		Variant: &Variant{When: namesPoint, By: node, Op: "verify a recovery point of"}},
	"GetVerify": {By: verifier, Op: "verify group",
		Variant: &Variant{When: namesPoint, By: node, Op: "verify a recovery point of"}},

	"PauseGroup":   {By: eitherSite, Op: "change group", AtHost: Operators, Loss: DestroysNothing, Safeguard: Harmless, Command: "group pause"},
	"ResumeGroup":  {By: eitherSite, Op: "change group", AtHost: Operators, Loss: DestroysNothing, Safeguard: Harmless, Command: "group resume"},
	"ProtectGroup": {By: eitherSite, Op: "change group", AtHost: Operators, Loss: KeepsReplaced, Safeguard: Harmless, Command: "group protect"},
	"UnprotectGroup": {By: eitherSite, Op: "change group", AtHost: Operators, Loss: Assessed, Safeguard: Delayed, Command: "group unprotect",
		Variant: &Variant{When: deletesPoints, By: pointHolder, Op: "delete the recovery points of group"}},
	"ForgetGroup": {By: node, Op: "forget group", Loss: Assessed, Safeguard: Delayed, Command: "group forget"},
	"GrowDisk": {By: hostOrNode, Op: "grow a disk of", Forward: forward(ToProduction, client.GrowDisk), AtHost: RootOnly, Loss: Assessed, Safeguard: Harmless, Command: "disk grow",
		Variant: &Variant{When: namesHost, By: hostOrNode, Op: "grow a disk of", AtHost: Nodes, Forward: forward(ToNamedHost, client.GrowDisk)}},
	"RemoveDisk": {By: configuredHost, Op: "remove a disk from", AtHost: RootOnly, Loss: Assessed, Safeguard: ActsOnHost, Command: "disk remove",
		Variant: &Variant{When: namesHost, By: hostOrNode, Op: "remove a disk from", AtHost: Nodes, Forward: forward(ToNamedHost, client.RemoveDisk)}},

	"ShareDisk":    {By: groupHostOrNode, Op: "share a disk of", AtHost: RootOnly, Loss: DestroysNothing, Safeguard: NeedsApproval, Command: "disk share"},
	"UnshareDisk":  {By: groupHostOrNode, Op: "stop sharing a disk of", AtHost: RootOnly, Loss: Assessed, Safeguard: Restricts, Command: "disk unshare"},
	"CheckSharing": {By: node, Op: "check the iSCSI agent", Quorum: QuorumUnused},

	"SetLink":    {By: node, Op: "set the bandwidth limit", Loss: DestroysNothing, Safeguard: Harmless, Object: "link", Command: "link set"},
	"DeleteLink": {By: node, Op: "delete the bandwidth limit", Loss: DestroysNothing, Safeguard: Harmless, Object: "link", Command: "link remove"},
	"ListLinks":  {By: node, Op: "list link limits"},
	"DropSpool":  {By: relay, Op: "drop the spool of group", AtHost: RootOnly, Loss: Assessed, Safeguard: ActsOnHost, Command: "relay remove"},
	"ExportSeed": {By: host, Op: "export a seed of group", AtHost: Operators, Loss: DestroysNothing, Safeguard: Harmless, Command: "seed export"},
	"UnlockSeed": {By: node, Op: "decrypt the seed file of group", Loss: DestroysNothing, Safeguard: Harmless, Command: "seed import"},
	"ImportSeed": {By: node, Op: "import the seed file (offline first copy) of group", Forward: forward(ToOwner, client.ImportSeed), Loss: DestroysNothing, Safeguard: Harmless, Command: "seed import"},

	"CreateGroup": {By: configuredHost, Op: "create group", AtHost: RootOnly, Loss: Assessed, Safeguard: ActsOnHost, Command: "protect",
		Variant: &Variant{When: namesHost, By: hostOrNode, Op: "create group", AtHost: Nodes, Forward: forward(ToNamedHost, client.CreateGroup)}},
	"ChangeGroup": {By: configuredHost, Op: "change group", AtHost: RootOnly, Loss: Assessed, Safeguard: ActsOnHost, Command: "group set",
		Variant: &Variant{When: namesHost, By: hostOrNode, Op: "change group", AtHost: Nodes, Forward: forward(ToNamedHost, client.ChangeGroup)}},
	"DeleteGroup": {By: configuredHost, Op: "delete group", AtHost: RootOnly, Loss: Assessed, Safeguard: ActsOnHost, Command: "group remove",
		Variant: &Variant{When: namesHost, By: hostOrNode, Op: "delete group", AtHost: Nodes, Forward: forward(ToNamedHost, client.DeleteGroup)}},
	"SetMachine": {By: host, Op: "record which VM uses the disks of group", AtHost: RootOnly, Loss: DestroysNothing, Safeguard: ActsOnHost, Command: "vm protect"},
	"GetConfig":  {By: anyDaemon},

	"ListHostDisks": {By: hostOrNode, Op: "list disks"},

	"ProbeMachine":   {By: host, Op: "check the VM of group"},
	"ListMachines":   {By: hostOrNode, Op: "list VMs"},
	"ProtectMachine": {By: hostOrNode, Op: "protect VM", AtHost: Nodes, Loss: DestroysNothing, Safeguard: Harmless, Command: "vm protect"}, // At a node, the handlers of these three ask the hosts.
	"ReleaseMachine": {By: hostOrNode, Op: "release", AtHost: Nodes, Loss: DestroysNothing, Safeguard: Harmless, Command: "vm release"},    // Like UnprotectGroup without delete_points, it keeps the points.

	"AddBookmark":    {By: hostOrNode, Op: "add a bookmark to", Forward: forward(ToWritingHost, client.AddBookmark), AtHost: Operators, Loss: DestroysNothing, Safeguard: Harmless, Command: "bookmark"},
	"AddBookmarkSet": {By: node, Op: "add the multi-group bookmark", Loss: DestroysNothing, Safeguard: Harmless, Command: "bookmark"},
	"Barrier":        {By: host, Op: "add a multi-group bookmark to", AtHost: Nodes, Loss: DestroysNothing, Safeguard: Harmless, Command: "bookmark"},

	"ListAlerts":         {By: anyDaemon},
	"TestAlerts":         {By: anyDaemon, Quorum: QuorumOptional, AtHost: Operators, Loss: DestroysNothing, Safeguard: Harmless, Object: "alert", Command: "alert test"},
	"PutAlertChannel":    {By: node, Op: "set up alert channel", Loss: DestroysNothing, Safeguard: Delayed, Object: "alert", Command: "alert setup"},
	"DeleteAlertChannel": {By: node, Op: "remove alert channel", Loss: Assessed, Safeguard: Delayed, Object: "alert", Command: "alert remove"},
	"SetAlertTiming":     {By: node, Op: "set the timing of alerts", Loss: DestroysNothing, Safeguard: Delayed, Command: "alert setup"},

	"SetArchive":    {By: node, Op: "set up the archive", Loss: Assessed, Safeguard: Delayed, Command: "archive setup"},
	"RemoveArchive": {By: node, Op: "remove the archive's settings", Loss: Assessed, Safeguard: Delayed, Command: "archive remove"},
	"GetArchive":    {By: node, Op: "show the archive"},
	"ArchivePoint":  {By: node, Op: "archive a recovery point of", Loss: DestroysNothing, Safeguard: Harmless, Command: "archive now"},

	"ConnectVCenter": {By: node, Op: "connect to vCenter", Rights: onNodesOnly, Loss: DestroysNothing, Safeguard: NeedsApproval, Command: "vcenter connect",
		Summary: "connect the site to vCenter"},
	"DisconnectVCenter": {By: node, Op: "disconnect from vCenter", Rights: onNodesOnly, Loss: DestroysNothing, Safeguard: NeedsApproval, Command: "vcenter disconnect",
		Summary: "disconnect the site from vCenter"},
	"ForgetVCenterMatch": {By: node, Op: "forget the VM of group", Rights: onNodesOnly, Loss: DestroysNothing, Safeguard: NeedsApproval, Command: "vcenter forget",
		Summary: "forget the VM that is recorded for group %s"},
	"GetVCenter":          {By: node, Op: "show the connection to vCenter"},
	"ListVCenterMachines": {By: node, Op: "list the VMs of vCenter"},

	"CreateToken":     {By: node, Op: "create token", Loss: DestroysNothing, Safeguard: NeedsApproval, IssuesCredential: true, Object: "token", Command: "token create"},
	"ListTokens":      {By: node, Op: "list tokens"},
	"DeleteToken":     {By: node, Op: "delete token", Loss: DestroysNothing, Safeguard: Restricts, Object: "token", Command: "token remove"},
	"ListHosts":       {By: node, Op: "list hosts"},
	"ApproveHost":     {By: node, Op: "approve host", Loss: DestroysNothing, Safeguard: NeedsApproval, Object: "host", Command: "host approve"},
	"DenyHost":        {By: node, Op: "deny host", Loss: DestroysNothing, Safeguard: Restricts, Object: "host", Command: "host deny"},
	"RenameHost":      {By: node, Op: "rename host", Loss: DestroysNothing, Safeguard: Harmless, Object: "host", Command: "host rename"}, // A certificate keeps its name, and an applicant still needs ApproveHost.
	"RevokeHost":      {By: node, Op: "revoke host", Loss: DestroysNothing, Safeguard: NeedsApproval, Object: "host", Command: "host revoke"},
	"RemoveHost":      {By: node, Op: "remove host", Loss: DestroysNothing, Safeguard: Delayed, Object: "host", Command: "host remove"},
	"RotateAuthority": {By: node, Op: "rotate the CA", Loss: DestroysNothing, Safeguard: NeedsApproval, Command: "site rotate"},

	"GetKeys":           {By: node, Op: "show the site's keys"},
	"InitKeys":          {By: node, Op: "create the site's keys", Loss: DestroysNothing, Safeguard: NeedsApproval, Command: "key init"},
	"VerifyRecoveryKey": {By: node, Op: "verify the recovery key", Loss: DestroysNothing, Safeguard: Harmless, Command: "key verify"},
	"RotateKeys":        {By: node, Op: "rotate the site's keys", Loss: DestroysNothing, Safeguard: NeedsApproval, Command: "key rotate"},

	"InviteToConsole":  {By: node, Op: "create a sign-in link for", Quorum: QuorumUnused, Loss: DestroysNothing, Safeguard: Harmless, IssuesCredential: true, Object: "person", Command: "console invite"},
	"SignOutOfConsole": {By: node, Op: "sign out", Quorum: QuorumUnused, Loss: DestroysNothing, Safeguard: NeedsApproval, Object: "person", Command: "console sign-out"},

	"AddNode": {By: node, Op: "add node", Loss: DestroysNothing, Safeguard: NeedsApproval, Object: "node", Command: "node add",
		Summary: "add the node %s"},
	"DrainNode": {By: node, Op: "drain node", Loss: DestroysNothing, Safeguard: Harmless, Object: "node", Command: "node drain"},
	"ReplaceNode": {By: node, Op: "replace node", Loss: Assessed, Safeguard: NeedsApproval, Object: "node", Command: "node replace",
		Summary: "replace and remove the node %s"},
	"RemoveNode": {By: node, Op: "remove node", Loss: Assessed, Safeguard: NeedsApproval, Object: "node", Command: "node remove",
		Summary: "remove the node %s"},
	"Scrub": {By: node, Op: "scrub node", Forward: forward(ToNamedNode, client.Scrub), Quorum: QuorumUnused, Loss: DestroysNothing, Safeguard: Harmless, Object: "node", Command: "node scrub"},

	"GetSiteSettings": {By: node, Op: "read the site's settings"},
	"CheckSetting":    {By: node, Op: "check a setting", Loss: DestroysNothing, Safeguard: Harmless, Command: "site apply"},

	"PutPolicy":     {By: node, Op: "store policy", Loss: Assessed, Safeguard: Delayed, Object: "policy", Command: "policy put"},
	"PreviewPolicy": {By: node, Op: "validate policy"},
	"GetPolicy":     {By: node, Op: "show policy"},
	"ListPolicies":  {By: node, Op: "list policies"},
	"DeletePolicy":  {By: node, Op: "delete policy", Loss: Assessed, Safeguard: Delayed, Object: "policy", Command: "policy remove"},
	"ExplainPolicy": {By: groupHostOrNode, Op: "explain the policies of group"},
	"AcceptPolicy":  {By: node, Op: "accept policy", Loss: Assessed, Safeguard: Delayed, Command: "policy accept"},
	"LabelHost":     {By: node, Op: "label host", Loss: Assessed, Safeguard: Delayed, Object: "host", Command: "host label"},
	"EditPolicies":  {By: node, Op: "change the policies", Loss: Assessed, Safeguard: Delayed, Command: "site apply"},

	"PutPlan":          {By: node, Op: "store plan", Loss: DestroysNothing, Safeguard: PartOfFailover, Object: "plan", Command: "plan put"},
	"ValidatePlan":     {By: node, Op: "validate plan"},
	"ListPlans":        {By: node, Op: "list plans"},
	"GetPlan":          {By: node, Op: "show plan"},
	"DeletePlan":       {By: node, Op: "delete plan", Loss: Assessed, Safeguard: Harmless, Object: "plan", Command: "plan remove"}, // The event log keeps the text, apart from the arguments of scripts.
	"PredictPlan":      {By: node, Op: "preview plan"},
	"StartPlan":        {By: node, Op: "start plan", Loss: Assessed, Safeguard: PartOfFailover, Urgent: true, Object: "plan", Command: "plan run"},
	"GetPlanRun":       {By: node, Op: "show run"},
	"ConfirmPlanStep":  {By: node, Op: "confirm a step of the recovery plan run", Loss: DestroysNothing, Safeguard: PartOfFailover, Urgent: true, Object: "plan", Command: "plan confirm"},
	"CancelPlanRun":    {By: node, Op: "cancel run", Loss: Assessed, Safeguard: PartOfFailover, Object: "plan", Command: "plan cancel"},
	"ResumePlanRun":    {By: node, Op: "resume run", Loss: Assessed, Safeguard: PartOfFailover, Object: "plan", Command: "plan resume"},
	"CleanupPlanRun":   {By: node, Op: "clean up run", Loss: Assessed, Safeguard: PartOfFailover, Object: "plan", Command: "plan cleanup"},
	"RunPlanScript":    {By: anyDaemon, Quorum: QuorumUnused, AtHost: Nodes, Loss: DestroysNothing, Safeguard: PartOfFailover, Urgent: true},
	"CheckPlanScripts": {By: anyDaemon},
}

func forced(request any) bool { return request.(*adminv1.CancelFailoverRequest).GetForce() }

func asksHost(request any) bool { return request.(*adminv1.ListBookmarksRequest).GetAtHost() }

func namesHost(request any) bool { return request.(interface{ GetHost() string }).GetHost() != "" }

func deletesPoints(request any) bool {
	return request.(*adminv1.UnprotectGroupRequest).GetDeletePoints()
}

// namesPoint reports whether a request is about the verification of a point, and not of the disks.
func namesPoint(request any) bool { return request.(interface{ GetAt() string }).GetAt() != "" }

func searchesByFile(request any) bool { return request.(*adminv1.BisectRequest).GetFile() != nil }
