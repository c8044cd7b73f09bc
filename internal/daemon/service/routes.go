package service

import (
	"github.com/redoubt-dr/redoubt"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/admin/v1/adminv1connect"
	"github.com/redoubt-dr/redoubt/target/export"
)

type client = adminv1connect.AdminServiceClient

// role is who can answer a request. Its zero value is every node.
type role struct {
	has  func(r *router, request any) bool
	is   error // what a refusal wraps; nil: redoubt.ErrState
	why  string
	hint string
	host bool // the request concerns the host alone, even if that is also a master target
}

var (
	everyNode role

	masterTarget = role{has: func(r *router, _ any) bool { return r.target != nil },
		why: "this daemon is not a node of the secondary site", hint: "run the command on a node of the secondary site, or use --server https://HOST:PORT"}

	sourceHost = role{host: true, has: func(r *router, _ any) bool { return r.source != nil },
		why: "this daemon does not run on a protected host", hint: "run the command on the host whose disks are protected, or use --server https://HOST:PORT"}

	// hostOrNode is for what a host does, and a node forwards to it.
	hostOrNode = role{host: true, has: func(r *router, _ any) bool { return r.source != nil || r.target != nil },
		why: "this daemon does not run on a protected host, and is not a node of the secondary site", hint: sourceHost.hint}

	relayHost = role{host: true, has: func(r *router, _ any) bool { return r.relay },
		why: "this daemon is not a relay", hint: "run the command on the relay that holds the spool, or use --server https://HOST:PORT"}

	// stoppedSource can be asked when the secondary site cannot.
	stoppedSource = role{host: true, has: sourceHost.has,
		why: "this daemon does not run on a protected host", hint: "--force only works on the protected host whose writes are stopped; run the command on that host"}

	// protector has the group's disks, or what the group has left of them.
	protector = role{has: func(r *router, request any) bool { return r.protects(subject(request)) },
		why: "this host does not protect the group", hint: "run the command on the host whose disks are protected, or use --server https://HOST:PORT"}

	// protectorOrTarget is for what both sites know a part of: a master target asks the source.
	protectorOrTarget = role{has: func(r *router, request any) bool { return r.target != nil || r.protects(subject(request)) },
		why: "this host does not protect the group, and is not a node of the secondary site", hint: "run the command on a node of the secondary site, or use --server https://HOST:PORT"}

	// branchKeeper has the writes of a branch: a master target those of its former production.
	branchKeeper = role{why: protector.why, hint: protector.hint, has: func(r *router, request any) bool {
		branch, _ := request.(*adminv1.StreamBranchRequest)
		return r.target != nil && export.IsUnstored(branch.GetId()) || protector.has(r, request)
	}}

	// comparer begins a comparison of both sites, or asks the source to.
	comparer = role{has: protectorOrTarget.has, is: redoubt.ErrNotFound,
		why: "this host does not protect the group", hint: "run `redoubt group list` to see the groups of this host"}

	// pointKeeper keeps recovery points: an intruder on a protected host must not reach
	// them.
	pointKeeper = role{has: masterTarget.has, is: redoubt.ErrDenied,
		why: "a protected host is not allowed to delete its recovery points", hint: masterTarget.hint}
)

// route says who answers a request.
type route struct {
	by      role
	op      string  // names the request in a refusal
	forward forward // nil: any node of the role answers
}

// routes has a row for each method of the schema, and one for each flag that makes
// another request of it.
var routes = map[string]route{
	"GetStatus":   {by: everyNode},
	"Diagnose":    {by: everyNode},
	"ListExports": {by: everyNode},

	"ListPoints":    {masterTarget, "list the recovery points of", nil},
	"ReadPoint":     {masterTarget, "read a recovery point of", nil},
	"ListBookmarks": {masterTarget, "list the bookmarks of", nil},
	"RunCheck":      {masterTarget, "check group", toNode(client.RunCheck)},
	"ListChecks":    {masterTarget, "list the recovery checks of", nil},

	"WatchSite":     {masterTarget, "watch the site", nil},
	"GetLagHistory": {masterTarget, "show the lag history", nil},
	"GetReport":     {masterTarget, "write the report", nil},
	"GetTimeline":   {masterTarget, "show the timeline of", nil},
	"ResolvePoint":  {masterTarget, "find a recovery point of", nil},
	"ListFiles":     {masterTarget, "list the files of", nil},
	"ReadFile":      {masterTarget, "read a file of", nil},
	"ReadTree":      {masterTarget, "read a directory of", nil},

	"ListSuspicions": {masterTarget, "list suspicions", nil},
	"CloseSuspicion": {masterTarget, "close a suspicion of", nil},

	"ListFileVersions": {masterTarget, "find the versions of a file of", nil},

	"ListEvents":         {masterTarget, "list events", nil},
	"VerifyEvents":       {masterTarget, "verify the event log", nil},
	"AcceptEvents":       {masterTarget, "accept the event log", nil},
	"ForwardEvents":      {masterTarget, "forward events", nil},
	"GetEventForwarding": {masterTarget, "show where events are forwarded", nil},

	"GetRetention":  {masterTarget, "show the retention policy of", nil},
	"PlanRetention": {masterTarget, "preview a retention policy for", nil},
	"SetRetention":  {masterTarget, "set the retention policy of", nil},
	"PinPoint":      {masterTarget, "pin a recovery point of", nil},
	"UnpinPoint":    {masterTarget, "unpin a recovery point of", nil},
	"HoldPoint":     {masterTarget, "hold a recovery point of", nil},
	"AcceptLoss":    {masterTarget, "give up the unreadable recovery points of group", nil},
	"ConfirmClock":  {masterTarget, "confirm that the clocks are correct before deleting expired recovery points of group", nil},

	"LockRetention":   {masterTarget, "lock the retention of", nil},
	"UnlockRetention": {masterTarget, "withdraw the retention lock of", nil},
	"GetLockSettings": {masterTarget, "show the settings of retention locks", nil},
	"SetLockSettings": {masterTarget, "change the settings of retention locks", nil},

	"GetSafeguards":  {masterTarget, "show the safeguards", nil},
	"SetSafeguards":  {masterTarget, opSetSafeguards, nil},
	"ListRequests":   {masterTarget, "list requests", nil},
	"ApproveRequest": {masterTarget, "approve request", nil},
	"CancelRequest":  {masterTarget, "cancel request", nil},

	"TestFailover":           {masterTarget, "start a test failover of", toNode(client.TestFailover)},
	"CleanupTest":            {masterTarget, "clean up a test failover of", to(client.CleanupTest, toTest)},
	"PlannedFailover":        {masterTarget, "start the planned failover of", toNode(client.PlannedFailover)},
	"UnplannedFailover":      {masterTarget, "start the unplanned failover of", toNode(client.UnplannedFailover)},
	"ChangeRecoveryPoint":    {masterTarget, "change the recovery point of", toWriter(client.ChangeRecoveryPoint)},
	"CommitFailover":         {masterTarget, "commit the failover of", nil},
	"CancelFailover":         {masterTarget, "cancel the failover of", toWriter(client.CancelFailover)},
	"CancelFailover --force": {stoppedSource, "re-enable writes to group", nil},
	"ReverseReplicate":       {masterTarget, "start reverse replication of", toWriter(client.ReverseReplicate)},
	"Failback":               {masterTarget, "start the failback of", toWriter(client.Failback)},
	"CheckFailover":          {masterTarget, "check a failover of", to(client.CheckFailover, toChecker)},
	"CheckReachability":      {by: everyNode},
	"Resynchronise":          {masterTarget, "resynchronise", nil},
	"ListJobs":               {masterTarget, "list jobs", nil},
	"GetJob":                 {masterTarget, "show a job of", nil},
	"CancelJob":              {masterTarget, "cancel a job of", nil},

	"StartMachine":        {masterTarget, "start the VM of", to(client.StartMachine, toExport)},
	"GetPlacement":        {masterTarget, "find the VM of", nil},
	"GetScreenshot":       {masterTarget, "take a screenshot of", nil},
	"MapMachines":         {masterTarget, "change the VM mapping", nil},
	"ListMachineMappings": {masterTarget, "show the VM mappings", nil},
	"CheckMachines":       {masterTarget, "check VMs", nil},

	"GetLossReceipt": {protectorOrTarget, "get the loss receipt of", nil},
	"ListBranches":   {protectorOrTarget, "list the branches of", nil},
	"DropBranch":     {protectorOrTarget, "drop a branch of", nil},
	"StreamBranch":   {branchKeeper, "read a branch of", nil},

	"Verify":         {comparer, "verify group", to(client.Verify, toSource)},
	"Verify --at":    {masterTarget, "verify a recovery point of", nil},
	"GetVerify":      {comparer, "verify group", nil},
	"GetVerify --at": {masterTarget, "verify a recovery point of", nil},

	"PauseGroup":                     {by: everyNode},
	"ResumeGroup":                    {by: everyNode},
	"ProtectGroup":                   {by: everyNode},
	"UnprotectGroup":                 {by: everyNode},
	"UnprotectGroup --delete-points": {pointKeeper, "delete the recovery points of group", nil},
	"ForgetGroup":                    {masterTarget, "forget group", nil},
	"GrowDisk":                       {sourceHost, "grow a disk of", nil},
	"RemoveDisk":                     {sourceHost, "remove a disk from", nil},

	"SetLink":    {masterTarget, "set the bandwidth limit", nil},
	"DeleteLink": {masterTarget, "delete the bandwidth limit", nil},
	"ListLinks":  {masterTarget, "list link limits", nil},
	"DropSpool":  {relayHost, "drop the spool of group", nil},
	"ExportSeed": {sourceHost, "export a seed of group", nil},
	"ImportSeed": {masterTarget, "import the seed file (offline first copy) of group", to(client.ImportSeed, toOwner)},

	"CreateGroup": {sourceHost, "create group", nil},
	"ChangeGroup": {sourceHost, "change group", nil},
	"DeleteGroup": {sourceHost, "delete group", nil},
	"SetMachine":  {sourceHost, "record which VM uses the disks of group", nil},
	"GetConfig":   {by: everyNode},

	"ProbeMachine":   {sourceHost, "check the VM of group", nil},
	"ListMachines":   {hostOrNode, "list VMs", nil},
	"ProtectMachine": {hostOrNode, "protect VM", to(protectAtHost, toHypervisor)},

	"AddBookmark":    {hostOrNode, "add a bookmark to", to(client.AddBookmark, toBookmarker)},
	"AddBookmarkSet": {masterTarget, "add the multi-group bookmark", nil},
	"Barrier":        {sourceHost, "add a multi-group bookmark to", nil},

	"ListAlerts":         {by: everyNode},
	"TestAlerts":         {by: everyNode},
	"PutAlertChannel":    {masterTarget, "set up alert channel", nil},
	"DeleteAlertChannel": {masterTarget, "remove alert channel", nil},
	"SetAlertTiming":     {masterTarget, "set the timing of alerts", nil},

	"SetArchive":    {masterTarget, "set up the archive", nil},
	"RemoveArchive": {masterTarget, "remove the archive's settings", nil},
	"GetArchive":    {masterTarget, "show the archive", nil},
	"ArchivePoint":  {masterTarget, "archive a recovery point of", nil},

	"CreateToken":     {masterTarget, "create token", nil},
	"ListTokens":      {masterTarget, "list tokens", nil},
	"DeleteToken":     {masterTarget, "delete token", nil},
	"ListHosts":       {masterTarget, "list hosts", nil},
	"ApproveHost":     {masterTarget, "approve host", nil},
	"DenyHost":        {masterTarget, "deny host", nil},
	"RenameHost":      {masterTarget, "rename host", nil},
	"RevokeHost":      {masterTarget, "revoke host", nil},
	"RemoveHost":      {masterTarget, "remove host", nil},
	"RotateAuthority": {masterTarget, "rotate the CA", nil},

	"GetKeys":           {masterTarget, "show the site's keys", nil},
	"InitKeys":          {masterTarget, "create the site's keys", nil},
	"VerifyRecoveryKey": {masterTarget, "verify the recovery key", nil},
	"RotateKeys":        {masterTarget, "rotate the site's keys", nil},

	"InviteToConsole":  {masterTarget, "create a sign-in link for", nil},
	"SignOutOfConsole": {masterTarget, "sign out", nil},

	"AddNode":     {masterTarget, "add node", nil},
	"DrainNode":   {masterTarget, "drain node", nil},
	"ReplaceNode": {masterTarget, "replace node", nil},
	"RemoveNode":  {masterTarget, "remove node", nil},
	"Scrub":       {masterTarget, "scrub node", toNode(client.Scrub)},

	"PutPolicy":     {masterTarget, "store policy", nil},
	"PreviewPolicy": {masterTarget, "validate policy", nil},
	"GetPolicy":     {masterTarget, "show policy", nil},
	"ListPolicies":  {masterTarget, "list policies", nil},
	"DeletePolicy":  {masterTarget, "delete policy", nil},
	"ExplainPolicy": {protectorOrTarget, "explain the policies of group", nil},
	"AcceptPolicy":  {masterTarget, "accept policy", nil},
	"LabelHost":     {masterTarget, "label host", nil},

	"PutPlan":          {masterTarget, "store plan", nil},
	"ValidatePlan":     {masterTarget, "validate plan", nil},
	"ListPlans":        {masterTarget, "list plans", nil},
	"GetPlan":          {masterTarget, "show plan", nil},
	"DeletePlan":       {masterTarget, "delete plan", nil},
	"PredictPlan":      {masterTarget, "preview plan", nil},
	"StartPlan":        {masterTarget, "start plan", nil},
	"GetPlanRun":       {masterTarget, "show run", nil},
	"ConfirmPlanStep":  {masterTarget, "confirm a step of the recovery plan run", nil},
	"CancelPlanRun":    {masterTarget, "cancel run", nil},
	"ResumePlanRun":    {masterTarget, "resume run", nil},
	"CleanupPlanRun":   {masterTarget, "clean up run", nil},
	"RunPlanScript":    {by: everyNode},
	"CheckPlanScripts": {by: everyNode},
}

func routeOf(method string, request any) route { return routes[method+flag(request)] }

// flag returns the flag that makes another request of a method's, as routes has it.
func flag(request any) string {
	switch r := request.(type) {
	case *adminv1.CancelFailoverRequest:
		if r.GetForce() {
			return " --force"
		}
	case *adminv1.UnprotectGroupRequest:
		if r.GetDeletePoints() {
			return " --delete-points"
		}
	case interface{ GetAt() string }: // to verify a point, not the disks
		if r.GetAt() != "" {
			return " --at"
		}
	}
	return ""
}
