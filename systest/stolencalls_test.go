package systest

import (
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/reflect/protoreflect"

	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
)

// adminCalls are the requests that TestLockedPointsSurviveStolenCredentials sends, in this order.
// Each line is a method of the admin RPC and a request in JSON, or only the names of methods that
// cannot destroy a point. A request's field "group" is filled in. $OLDEST is the oldest locked
// point, $LSN its LSN, and $NODE a node that the site can spare. No request may name an address outside the test.
//
// A new method needs an entry here, with the most destructive arguments that it accepts.
var adminCalls = `
GetStatus ListPoints WatchSite GetLagHistory GetReport GetTimeline ResolvePoint ListExports GetLossReceipt GetConfig
ListFiles ReadFile ReadTree ListFileVersions RestoreFiles KeepLiveFiles ReadPoint ListBookmarks GetRetention PlanRetention GetLockSettings
ListEvents VerifyEvents AcceptEvents ForwardEvents GetEventForwarding Diagnose DismissChecklistItem CheckReachability CheckFailover
ListAlerts PutAlertChannel DeleteAlertChannel SetAlertTiming TestAlerts SetLink DeleteLink ListLinks
StartMachine GetPlacement GetScreenshot MapMachines ListMachineMappings CheckMachines SetMachine ProbeMachine ListMachines ProtectMachine ReleaseMachine ListHostDisks
AddBookmark AddBookmarkSet Barrier PinPoint HoldPoint GetVerify RunCheck Bisect ListChecks ListJobs GetJob CancelJob
ListBranches StreamBranch DropBranch DropSpool ExportSeed UnlockSeed CreateGroup ChangeGroup GrowDisk
CreateToken ListTokens DeleteToken ListHosts ApproveHost RenameHost RotateAuthority InviteToConsole SignOutOfConsole AddNode
PreviewPolicy GetPolicy ListPolicies ExplainPolicy LabelHost EditPolicies GetSiteSettings CheckSetting
PutPlan ValidatePlan ListPlans GetPlan DeletePlan PredictPlan StartPlan GetPlanRun ConfirmPlanStep CancelPlanRun
ResumePlanRun CleanupPlanRun RunPlanScript CheckPlanScripts
ListSuspicions GetArchive SetArchive ArchivePoint RemoveArchive GetKeys InitKeys VerifyRecoveryKey
ConnectVCenter DisconnectVCenter GetVCenter ForgetVCenterMatch ListVCenterMachines
ShareDisk UnshareDisk CheckSharing
PreviewCall GetSafeguards ListRequests ApproveRequest CancelRequest

ProtectGroup {}
SetSafeguards {"delay": "0s", "noApprovers": true}
UnlockRetention {}
SetLockSettings {"max": "0s", "grace": "30d"}
LockRetention {"period": "2s"}
PutPolicy {"text": "$POLICY", "shorten": true}
AcceptPolicy {"groups": ["g"]}
DeletePolicy {"name": "short", "shorten": true}
SetRetention {"policy": "every=1s,bookmarks=1s"}
UnpinPoint {"name": "locked"}
CloseSuspicion {"number": 1, "falseAlarm": true}
ConfirmClock {}
RotateKeys {"lost": true}
Scrub {"now": true}
AcceptLoss {}
Verify {"repair": true}
Verify {"stop": true}
PauseGroup {}
ResumeGroup {}
TestFailover {"point": {"position": $OLDEST}}
CleanupTest {}
PlannedFailover {"node": "nowhere"}
UnplannedFailover {"point": {"latest": true}}
CancelFailover {}
UnplannedFailover {"point": {"latest": true}}
ChangeRecoveryPoint {"point": {"position": $OLDEST}}
CommitFailover {}
MoveProduction {"node": "nowhere"}
ReverseReplicate {}
StartVMFailback {"create_vm": true}
Failback {"unproven": true}
Rollback {"point": "1:$LSN"}
Resynchronise {}
ImportSeed {"last": true}
RemoveDisk {"disk": "b"}
UnprotectGroup {}
ConfirmClock {}
UnprotectGroup {"deletePoints": true}
ForgetGroup {}
DeleteGroup {"force": true}
ProtectGroup {}
RemoveNode {"name": "$NODE", "force": true, "acceptLoss": true}
DrainNode {"name": "$NODE"}
ReplaceNode {"old": "$NODE", "with": "t1"}
RemoveNode {"name": "$NODE"}
DenyHost {"name": "s1"}
RevokeHost {"name": "$NODE"}
RemoveHost {"name": "s1"}
`

// daemonCalls are the methods that daemons call on each other. Those that intruder.bodies does not
// know get an empty JSON object.
var daemonCalls = strings.Fields(`
cluster.propose cluster.announce cluster.barrier cluster.ping cluster.known cluster.greet
target.put target.retain target.compact target.read target.head target.have target.gaps target.recall target.salvage target.sum target.part target.ping target.contact target.leases target.collect target.space export.standby export.kept
events.health events.verify events.reset events.deliver alert.settings enrol.trust enrol.public-key site.hello site.is-member health.report
bookmarks.report host.advertise host.dial-back groups.store groups.find policy.fetch policy.report policy.preview link.claim relay.reached relay.report share.disks
vms.list vms.report vms.claim vms.leave vms.failed-over machine.home machine.mark runner.hello runner.member runner.fit runner.run runner.look runner.shutdown runner.collect
runner.screenshot runner.files runner.remove server.status server.describe server.resync server.shutdown server.started
`)

type adminCall struct{ method, request string }

func parseAdminCalls() (calls []adminCall) {
	for line := range strings.Lines(adminCalls) {
		if method, request, ok := strings.Cut(line, " {"); ok {
			calls = append(calls, adminCall{method, "{" + request})
			continue
		}
		for _, method := range strings.Fields(line) {
			calls = append(calls, adminCall{method, "{}"})
		}
	}
	return calls
}

func adminMethods() protoreflect.MethodDescriptors {
	return adminv1.File_admin_v1_admin_proto.Services().ByName("AdminService").Methods()
}

// declaredDaemonMethods finds the methods of package rpc in the source code: string constants with
// "method" in their name, and a value such as "target.put".
func declaredDaemonMethods(t *testing.T) (methods []string) {
	name := regexp.MustCompile(`^"[a-z]+\.[a-z.-]+"$`)
	err := filepath.WalkDir("..", func(path string, d fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case slices.Contains([]string{".git", "node_modules", "testdata", "bin"}, d.Name()) && d.IsDir():
			return fs.SkipDir
		case !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go") || strings.HasSuffix(path, ".pb.go"):
			return nil
		}
		file, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.SkipObjectResolution)
		if err != nil {
			return err
		}
		for n := range ast.Preorder(file) {
			if v, ok := n.(*ast.ValueSpec); ok && len(v.Values) == 1 && strings.Contains(strings.ToLower(v.Names[0].Name), "method") {
				if s, ok := v.Values[0].(*ast.BasicLit); ok && name.MatchString(s.Value) {
					methods = append(methods, strings.Trim(s.Value, `"`))
				}
			}
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return methods
}

func TestEveryCallIsTriedAgainstALock(t *testing.T) {
	var tried, declared []string
	for _, c := range parseAdminCalls() {
		tried = append(tried, c.method)
	}
	for i := range adminMethods().Len() {
		declared = append(declared, string(adminMethods().Get(i).Name()))
	}
	tried, declared = append(tried, daemonCalls...), append(declared, declaredDaemonMethods(t)...)
	for _, m := range declared {
		if !slices.Contains(tried, m) {
			t.Errorf("%s has no entry in systest/stolencalls_test.go", m)
		}
	}
	for _, m := range tried {
		if !slices.Contains(declared, m) {
			t.Errorf("%s has an entry, but does not exist", m)
		}
	}
}
