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
		why: "this node is not a master target", hint: "ask a node of the secondary site: --server https://HOST:PORT"}

	sourceHost = role{host: true, has: func(r *router, _ any) bool { return r.source != nil },
		why: "this node is not a source", hint: "ask the host whose disks are protected: --server https://HOST:PORT"}

	relayHost = role{host: true, has: func(r *router, _ any) bool { return r.relay },
		why: "this node is not a relay", hint: "ask the relay that holds it: --server https://HOST:PORT"}

	// stoppedSource can be asked when the secondary site cannot.
	stoppedSource = role{host: true, has: sourceHost.has,
		why: "this node is not a source", hint: "--force is for the source whose writers are stopped; ask redoubtd there"}

	// protector has the group's disks, or what the group has left of them.
	protector = role{has: func(r *router, request any) bool { return r.protects(subject(request)) },
		why: "this host does not protect the group", hint: "ask the host whose disks are protected: --server https://HOST:PORT"}

	// protectorOrTarget is for what both sites know a part of: a master target asks the source.
	protectorOrTarget = role{has: func(r *router, request any) bool { return r.target != nil || r.protects(subject(request)) },
		why: "this host does not protect the group, and is not a master target", hint: "ask a node of the secondary site: --server https://HOST:PORT"}

	// branchKeeper has the writes of a branch: a master target those of its former production.
	branchKeeper = role{why: protector.why, hint: protector.hint, has: func(r *router, request any) bool {
		branch, _ := request.(*adminv1.StreamBranchRequest)
		return r.target != nil && export.IsUnstored(branch.GetId()) || protector.has(r, request)
	}}

	// comparer begins a comparison of both sites, or asks the source to.
	comparer = role{has: protectorOrTarget.has, is: redoubt.ErrNotFound,
		why: "this host does not protect it", hint: "`redoubt group list` names the groups of this host"}

	// pointKeeper keeps recovery points: an intruder on a protected host must not reach
	// them.
	pointKeeper = role{has: masterTarget.has, is: redoubt.ErrDenied,
		why: "a protected host cannot reach its recovery points", hint: masterTarget.hint}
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
	"ListExports": {by: everyNode},

	"ListPoints":    {masterTarget, "list points", nil},
	"ReadPoint":     {masterTarget, "read point", nil},
	"ListBookmarks": {masterTarget, "list bookmarks", nil},
	"RunCheck":      {masterTarget, "check group", toNode(client.RunCheck)},
	"ListChecks":    {masterTarget, "list checks", nil},

	"WatchSite":     {masterTarget, "watch site", nil},
	"GetLagHistory": {masterTarget, "show lag history", nil},
	"GetTimeline":   {masterTarget, "show timeline of", nil},
	"ResolvePoint":  {masterTarget, "find point of", nil},
	"ListFiles":     {masterTarget, "list files of", nil},
	"ReadFile":      {masterTarget, "read file of", nil},

	"GetRetention":  {masterTarget, "show retention", nil},
	"PlanRetention": {masterTarget, "plan retention", nil},
	"SetRetention":  {masterTarget, "set retention", nil},
	"PinPoint":      {masterTarget, "pin point", nil},
	"UnpinPoint":    {masterTarget, "unpin point", nil},
	"HoldPoint":     {masterTarget, "hold point", nil},
	"ConfirmClock":  {masterTarget, "confirm clock", nil},

	"TestFailover":           {masterTarget, "test failover", toNode(client.TestFailover)},
	"CleanupTest":            {masterTarget, "clean up test failover", to(client.CleanupTest, toTest)},
	"PlannedFailover":        {masterTarget, "planned failover", toNode(client.PlannedFailover)},
	"UnplannedFailover":      {masterTarget, "unplanned failover", toNode(client.UnplannedFailover)},
	"ChangeRecoveryPoint":    {masterTarget, "change recovery point", toWriter(client.ChangeRecoveryPoint)},
	"CommitFailover":         {masterTarget, "commit failover", nil},
	"CancelFailover":         {masterTarget, "cancel failover", toWriter(client.CancelFailover)},
	"CancelFailover --force": {stoppedSource, "force writes to group", nil},
	"ReverseReplicate":       {masterTarget, "reverse replicate", toWriter(client.ReverseReplicate)},
	"Failback":               {masterTarget, "failback", toWriter(client.Failback)},
	"CheckFailover":          {masterTarget, "check failover of", to(client.CheckFailover, toChecker)},
	"CheckReachability":      {by: everyNode},
	"Resynchronise":          {masterTarget, "resynchronise", nil},
	"ListJobs":               {masterTarget, "list jobs", nil},
	"GetJob":                 {masterTarget, "show job", nil},
	"CancelJob":              {masterTarget, "cancel job", nil},

	"StartMachine":        {masterTarget, "start machine", to(client.StartMachine, toExport)},
	"GetPlacement":        {masterTarget, "find machine", nil},
	"GetScreenshot":       {masterTarget, "take a screenshot of", nil},
	"MapMachines":         {masterTarget, "map machines", nil},
	"ListMachineMappings": {masterTarget, "show the mapping of machines", nil},
	"CheckMachines":       {masterTarget, "check machines", nil},

	"GetLossReceipt": {protectorOrTarget, "loss receipt", nil},
	"ListBranches":   {protectorOrTarget, "list branches", nil},
	"DropBranch":     {protectorOrTarget, "drop branch", nil},
	"StreamBranch":   {branchKeeper, "read branch", nil},

	"Verify":         {comparer, "verify group", to(client.Verify, toSource)},
	"Verify --at":    {masterTarget, "verify point of", nil},
	"GetVerify":      {comparer, "verify group", nil},
	"GetVerify --at": {masterTarget, "verify point of", nil},

	"PauseGroup":                     {by: everyNode},
	"ResumeGroup":                    {by: everyNode},
	"ProtectGroup":                   {by: everyNode},
	"UnprotectGroup":                 {by: everyNode},
	"UnprotectGroup --delete-points": {pointKeeper, "delete the points of group", nil},
	"ForgetGroup":                    {masterTarget, "forget", nil},
	"GrowDisk":                       {sourceHost, "grow disk", nil},
	"RemoveDisk":                     {sourceHost, "remove disk", nil},

	"SetLink":    {masterTarget, "set link", nil},
	"DeleteLink": {masterTarget, "delete link", nil},
	"ListLinks":  {masterTarget, "list links", nil},
	"DropSpool":  {relayHost, "drop spool of group", nil},
	"ExportSeed": {sourceHost, "export seed of group", nil},
	"ImportSeed": {masterTarget, "import seed of group", to(client.ImportSeed, toOwner)},

	"CreateGroup": {sourceHost, "create group", nil},
	"ChangeGroup": {sourceHost, "change group", nil},
	"DeleteGroup": {sourceHost, "delete group", nil},
	"SetMachine":  {sourceHost, "set machine of group", nil},
	"GetConfig":   {by: everyNode},

	"AddBookmark":    {sourceHost, "add bookmark", nil},
	"AddBookmarkSet": {masterTarget, "add bookmarks", nil},
	"Barrier":        {sourceHost, "take part in bookmark", nil},

	"CreateToken":     {masterTarget, "create token", nil},
	"ListTokens":      {masterTarget, "list tokens", nil},
	"DeleteToken":     {masterTarget, "delete token", nil},
	"ListHosts":       {masterTarget, "list hosts", nil},
	"ApproveHost":     {masterTarget, "approve host", nil},
	"DenyHost":        {masterTarget, "deny host", nil},
	"RenameHost":      {masterTarget, "rename host", nil},
	"RevokeHost":      {masterTarget, "revoke host", nil},
	"RemoveHost":      {masterTarget, "remove host", nil},
	"RotateAuthority": {masterTarget, "rotate authority", nil},

	"InviteToConsole":  {masterTarget, "invite", nil},
	"SignOutOfConsole": {masterTarget, "sign out", nil},

	"AddNode":     {masterTarget, "add node", nil},
	"DrainNode":   {masterTarget, "drain node", nil},
	"ReplaceNode": {masterTarget, "replace node", nil},
	"RemoveNode":  {masterTarget, "remove node", nil},
	"Scrub":       {masterTarget, "scrub", toNode(client.Scrub)},

	"PutPolicy":     {masterTarget, "put policy", nil},
	"PreviewPolicy": {masterTarget, "validate policy", nil},
	"GetPolicy":     {masterTarget, "show policy", nil},
	"ListPolicies":  {masterTarget, "list policies", nil},
	"DeletePolicy":  {masterTarget, "delete policy", nil},
	"ExplainPolicy": {protectorOrTarget, "explain policy of group", nil},
	"AcceptPolicy":  {masterTarget, "accept policy", nil},
	"LabelHost":     {masterTarget, "label host", nil},

	"PutPlan":          {masterTarget, "put plan", nil},
	"ValidatePlan":     {masterTarget, "validate plan", nil},
	"ListPlans":        {masterTarget, "list plans", nil},
	"GetPlan":          {masterTarget, "show plan", nil},
	"DeletePlan":       {masterTarget, "delete plan", nil},
	"PredictPlan":      {masterTarget, "predict plan", nil},
	"StartPlan":        {masterTarget, "start plan", nil},
	"GetPlanRun":       {masterTarget, "show run", nil},
	"ConfirmPlanStep":  {masterTarget, "confirm step of run", nil},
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
