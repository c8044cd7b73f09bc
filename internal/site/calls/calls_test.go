package calls

import (
	"context"
	"errors"
	"maps"
	"net/http"
	"path"
	"slices"
	"testing"

	"google.golang.org/protobuf/reflect/protoreflect"

	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/admin/v1/adminv1connect"
)

func allMethods() (methods []protoreflect.MethodDescriptor) {
	all := schema().Methods()
	for i := range all.Len() {
		methods = append(methods, all.Get(i))
	}
	return methods
}

// A row without a method makes init panic, so this checks only the other direction.
func TestEveryMethodHasACompleteRow(t *testing.T) {
	for _, m := range allMethods() {
		name := string(m.Name())
		c, ok := AtPath("/" + adminv1connect.AdminServiceName + "/" + name)
		stream := m.IsStreamingServer() || m.IsStreamingClient()
		for problem, found := range map[string]bool{
			"has no row": !ok,
			"has no Safeguard: say whether it can destroy data or widen rights": !c.ReadOnly && c.Safeguard == 0,
			"is read-only, and needs no Safeguard":                              c.ReadOnly && c.Safeguard != 0,
			"can be refused, and has no Op":                                     len(c.By.anyOf) > 0 && c.Op == "",
			"is a stream, which cannot wait or be forwarded":                    stream && (c.Safeguard.MayWait() || c.Forward.To != 0),
			"is forwarded before it waits, so its author would be a node":       c.Safeguard.MayWait() && c.Forward.To != 0,
			"has a Summary, but needs no approval":                              c.Summary != "" && c.Safeguard != NeedsApproval,
			"is urgent, but not part of a failover":                             c.Urgent && c.Safeguard != PartOfFailover,
		} {
			if found {
				t.Errorf("%s %s", name, problem)
			}
		}
	}
}

func TestEveryChangingMethodDeclaresItsLoss(t *testing.T) {
	takers := map[protoreflect.FullName]int{}
	for _, m := range allMethods() {
		takers[m.Input().FullName()]++
	}
	for _, m := range allMethods() {
		switch c := Named(string(m.Name())); {
		case !c.ReadOnly && c.Loss == 0:
			t.Errorf("%s has no Loss: say whether it can destroy data or cut off clients", m.Name())
		case c.ReadOnly && c.Loss != 0:
			t.Errorf("%s is read-only, and needs no Loss", m.Name())
		case c.Loss == Assessed && m.IsStreamingServer():
			t.Errorf("%s is a stream, whose consequences are not checked", m.Name())
		case c.Loss == Assessed && takers[m.Input().FullName()] > 1:
			t.Errorf("%s shares its request with another method, so MethodOf cannot find it", m.Name())
		}
	}
}

// A change of rights must be made twice, so that none is an accident.
func TestRights(t *testing.T) {
	want := map[string]Rights{"HoldPoint": keepersToo, "ApproveRequest": keepersToo, "CancelRequest": keepersToo,
		"ConfirmClock": confirmsClock, "SetLockSettings": limitsLocks,
		"ConnectVCenter": onNodesOnly, "DisconnectVCenter": onNodesOnly, "ForgetVCenterMatch": onNodesOnly,
		"Bisect": hostsToo, "ListFiles": hostsToo, "ReadFile": hostsToo, "ReadTree": hostsToo, "ListFileVersions": hostsToo, "GetLossReceipt": hostsToo}
	got := map[string]Rights{}
	for name, c := range All() {
		if c.Rights != (Rights{}) {
			got[name] = c.Rights
		}
	}
	if !maps.Equal(got, want) {
		t.Errorf("the calls with special rights are %v", got)
	}
	if c, ok := AtPath("/another.Service/HoldPoint"); ok || c.Rights.Keepers {
		t.Error("a method of another service has the rights of ours")
	}
}

// A host knows nothing of the safeguards, so its callers must be chosen with them in mind.
func TestCallersOfHosts(t *testing.T) {
	var direct []string
	for name, row := range All() {
		routes := []Call{row}
		if v := row.Variant; v != nil {
			routes = append(routes, Call{By: v.By, AtHost: v.AtHost, Forward: v.Forward})
		}
		for _, c := range routes {
			changesHost := !row.ReadOnly && slices.ContainsFunc([]Role{Host, GroupHost, Relay}, c.By.Admits)
			toHost := slices.Contains([]Destination{ToGroupHost, ToWritingHost, ToNamedHost}, c.Forward.To)
			switch {
			case changesHost != (c.AtHost != 0):
				t.Errorf("%s needs AtHost if, and only if, it has side effects and a host or relay accepts it", name)
			case toHost && c.AtHost == RootOnly:
				t.Errorf("%s is forwarded to a host, which would refuse it", name)
			case c.AtHost == Operators:
				direct = append(direct, name)
			}
		}
	}
	slices.Sort(direct)
	want := []string{"AddBookmark", "Bisect", "CancelFailover", "ExportSeed", "ListFileVersions", "ListFiles", "PauseGroup", "ProtectGroup",
		"ReadFile", "ReadTree", "ResumeGroup", "StreamBranch", "TestAlerts", "UnprotectGroup", "Verify"}
	if !slices.Equal(direct, want) {
		t.Errorf("an operator can make these calls at a host: %v", direct)
	}
}

func TestFailoversNeverWait(t *testing.T) {
	for _, name := range []string{"UnplannedFailover", "PlannedFailover", "ChangeRecoveryPoint", "CommitFailover", "CancelFailover", "Failback",
		"StartPlan", "ConfirmPlanStep", "RunPlanScript", "StartMachine", "TestFailover",
		"ReverseReplicate", "CleanupTest", "CancelJob", "CancelPlanRun", "ResumePlanRun", "CleanupPlanRun"} {
		if Named(name).Safeguard != PartOfFailover {
			t.Errorf("%s is a step of a failover, and must not wait for a second person", name)
		}
	}
}

func TestQuorumAndVariants(t *testing.T) {
	for _, c := range []struct {
		method  string
		request any
		quorum  Quorum
		to      Destination
	}{
		{"ListPoints", &adminv1.ListPointsRequest{}, QuorumOptional, 0},
		{"PinPoint", &adminv1.PinPointRequest{}, QuorumRequired, 0},
		{"CheckMachines", &adminv1.CheckMachinesRequest{}, QuorumRequired, 0},
		{"GrowDisk", &adminv1.GrowDiskRequest{}, QuorumUnused, ToProduction},
		{"CancelFailover", &adminv1.CancelFailoverRequest{}, QuorumRequired, ToWriter},
		{"CancelFailover", &adminv1.CancelFailoverRequest{Force: true}, QuorumUnused, 0},
		{"Verify", &adminv1.VerifyRequest{}, QuorumOptional, ToGroupHost},
		{"Verify", &adminv1.VerifyRequest{At: "latest"}, QuorumOptional, 0},
	} {
		if got := Named(c.method).For(c.request); got.Quorum != c.quorum || got.Forward.To != c.to {
			t.Errorf("%s %v: quorum %d, destination %d", c.method, c.request, got.Quorum, got.Forward.To)
		}
	}
}

// recorder is an HTTP client that only notes the method that it is asked for.
type recorder struct{ method string }

func (r *recorder) Do(req *http.Request) (*http.Response, error) {
	r.method = path.Base(req.URL.Path)
	return nil, errors.New("not sent")
}

func TestCallsAreForwardedAsThemselves(t *testing.T) {
	for _, m := range allMethods() {
		request, _ := NewRequest(string(m.Name()))
		seen := &recorder{}
		if f := Named(string(m.Name())).For(request).Forward; f.To != 0 {
			_, err := f.Send(context.Background(), adminv1connect.NewAdminServiceClient(seen, "http://localhost"), request)
			if err == nil || seen.method != string(m.Name()) {
				t.Errorf("%s is forwarded as %q: %v", m.Name(), seen.method, err)
			}
		}
	}
}
