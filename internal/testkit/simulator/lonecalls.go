package simulator

import (
	"cmp"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/internal/site/calls"
)

// Parts of requests. <a|b> is a choice, and the words of loneValues stand for a value from the site.
const (
	ofGroup     = `group: "g" `
	atNamedHost = `<host: "s1"|host: "s1"|> `
	otherLabels = `labels: {key: "tier" value: "<bronze|none>"} `
	theDisk     = `disks: {name: "data" path: "$ROOT/s1/images/data"} `
	anyNode     = `"<t1|t2|t3>" `
	anyRun      = `id: "shop/<1|2>" `
	weakerTerms = `<retention: 'every=1s'|archive: {keep_daily: 1}|archive: {every: 7d, keep: 7d}|rpo: 1d|checks: []|checks: [{script: fsck, every: 30d}]|shutdown_grace: 30d|detection_off: [g]>`
)

// loneCalls has a request for each changing method. No value is stronger than the site's own, so any
// change of what is in force is a weakening.
var loneCalls = map[string]string{
	"PutPolicy":    `text: "{name: <gold|prod|other>, priority: <0|50>, match: {<|groups: {tier: gold}|groups: {tier: bronze}|hosts: {env: test}>}, ` + weakerTerms + `}" shorten: <true|true|false>`,
	"DeletePolicy": `name: "<gold|prod|other>" shorten: <true|true|false>`,
	"AcceptPolicy": `groups: "g"`,
	"LabelHost":    `name: "s1" <remove: "env"|set: {key: "env" value: "test"}> shorten: <true|false>`,
	"EditPolicies": `edits: {<delete: {name: "gold"}|label: {name: "s1" remove: "env"}>} edits: {put: {text: "{name: <gold|prod|other>, priority: 50, ` + weakerTerms + `}"}} shorten: true`,
	"CheckSetting": ``,

	"SetRetention":    ofGroup + `policy: "<every=1s|every=1s,1m=1h|every=1d,1d=36d>"`,
	"PinPoint":        ofGroup + `name: "$PIN" point: {<latest: true|position: {epoch: 1 lsn: $PINNED}>} <until: {seconds: 946685400}|>`,
	"UnpinPoint":      ofGroup + `name: "$PIN"`,
	"HoldPoint":       ofGroup + `name: "<held|$PIN>" point: {latest: true} until: {seconds: 946699200}`,
	"LockRetention":   ofGroup + `period: "<1s|1m>"`,
	"UnlockRetention": ofGroup,
	"SetLockSettings": `max: "1m" grace: "1d"`,
	"ConfirmClock":    ofGroup,
	"AcceptLoss":      ofGroup,
	"CloseSuspicion":  ofGroup + `number: 1 false_alarm: <true|false>`,

	"SetSafeguards":  `<delay: {}|no_approvers: true|no_approvers: true approvers_lost: true|approvers: ["alice", "alice2"]>`,
	"ApproveRequest": `id: "$REQUEST" skip_delay: <true|false>`,
	"CancelRequest":  `id: "$REQUEST"`,

	"PutAlertChannel":    `name: "<$CHANNEL|other>" url: "http://pager/other" level: "critical"`,
	"DeleteAlertChannel": `name: "$CHANNEL"`,
	"SetAlertTiming":     `<hold: {seconds: 3600}|repeat: {seconds: 604800}>`,
	"TestAlerts":         ``,
	"ForwardEvents":      `to: "off"`, // Any destination would be on the real network.
	"AcceptEvents":       `reason: "none"`,
	"SetArchive":         `<url: "$ROOT/vault/b"|url: "$ROOT/vault/a" max_keep: {seconds: 86400}>`,
	"RemoveArchive":      ``,
	"ArchivePoint":       ofGroup + `point: "latest"`,

	"PauseGroup":     ofGroup,
	"ResumeGroup":    ofGroup + `clients: <true|false|false>`,
	"ProtectGroup":   ofGroup,
	"UnprotectGroup": ofGroup + `<delete_points: true|delete_points: true|alone: true|>`,
	"ForgetGroup":    ofGroup,
	"Resynchronise":  ofGroup,
	"Verify":         ofGroup + `<repair: true|stop: true|accept_damage: true|at: "latest"|>`,
	"DropBranch":     ofGroup + `id: "$BRANCH"`,
	"DropSpool":      ofGroup + `host: "s1" force: <true|false>`,

	"CreateGroup":    ofGroup + atNamedHost + theDisk + otherLabels + `or_change: true`,
	"ChangeGroup":    ofGroup + atNamedHost + `<unlabel: "tier"|labels: {key: "tier" value: "bronze"}|settings: {key: "bookmark_every" value: "1h"}>`,
	"DeleteGroup":    ofGroup + atNamedHost + `force: <true|false>`,
	"GrowDisk":       ofGroup + atNamedHost + `disk: "data" zero: <true|false>`,
	"RemoveDisk":     ofGroup + atNamedHost + `disk: "data"`,
	"ShareDisk":      ofGroup + `disk: "data" initiators: "iqn.2000-01.example:a" no_chap: true`,
	"UnshareDisk":    ofGroup + `disk: "data" force: true`,
	"KeepLiveFiles":  ofGroup + `path: "/etc" count: 1`,
	"SetMachine":     ofGroup,
	"ProtectMachine": ofGroup + `host: "s1" name: "web" ` + otherLabels,
	"ReleaseMachine": `host: "s1" name: "web"`,
	"AddBookmark":    ofGroup + `name: "deploy"`,
	"AddBookmarkSet": `groups: "g" name: "deploy"`,
	"Barrier":        ofGroup + `set: "s" name: "deploy"`,
	"UnlockSeed":     ofGroup,
	"ImportSeed":     ofGroup + `last: true`,
	"SetLink":        `name: "wan" limit: "1MiB"`,
	"DeleteLink":     `name: "wan"`,

	"TestFailover":        ofGroup + `<point: {latest: true}|branch: "$BRANCH">`,
	"CleanupTest":         ofGroup,
	"PlannedFailover":     ofGroup,
	"UnplannedFailover":   ofGroup + `point: {<latest: true|position: {epoch: 1 lsn: 3}>}`,
	"ChangeRecoveryPoint": ofGroup + `point: {position: {epoch: 1 lsn: 3}}`,
	"CommitFailover":      ofGroup,
	"MoveProduction":      ofGroup,
	"CancelFailover":      ofGroup + `force: <true|false|false>`,
	"ReverseReplicate":    ofGroup,
	"Failback":            ofGroup + `force: <true|false>`,
	"StartVMFailback":     ofGroup,
	"Rollback":            ofGroup + `point: "$POINT"`,
	"CancelJob":           ofGroup,
	"StartMachine":        ofGroup,
	"MapMachines":         `set: {key: "network.lan" value: "recovery"}`,
	"RunCheck":            ofGroup + `point: "latest" script: "fsck"`,

	"PutPlan":         `text: "{version: 1, name: shop, node: t1, unattended: [test, planned, unplanned], stages: [{name: first, groups: [{name: g}]}]}" force: true`,
	"DeletePlan":      `name: "shop"`,
	"StartPlan":       `name: "shop" kind: "<test|planned|unplanned>"`,
	"ConfirmPlanStep": anyRun + `step: "done"`,
	"CancelPlanRun":   anyRun + `undo: <true|false>`,
	"ResumePlanRun":   anyRun,
	"CleanupPlanRun":  anyRun,
	"RunPlanScript":   `script: "none"`,

	"CreateToken":      `role: "<operator|keeper|target|source|viewer>" name: "<bob|carol>" approved: true`,
	"DeleteToken":      `id: "none"`,
	"ApproveHost":      `name: "<s1|bob>"`,
	"DenyHost":         `name: "<s1|bob>"`,
	"RenameHost":       `name: "s1" to: "s2"`,
	"RevokeHost":       `name: "<operator/bob|t1>"`, // A revoked host could no longer be asked for its branch.
	"RemoveHost":       `name: "<operator/bob|t1>"`, // Likewise.
	"RotateAuthority":  ``,
	"InviteToConsole":  `name: "bob" role: "operator"`,
	"SignOutOfConsole": `name: "bob"`,

	"InitKeys":          `no_encrypt: true`,
	"VerifyRecoveryKey": ``,
	"RotateKeys":        `lost: <true|false>`,

	"AddNode":     `name: "t9"`,
	"DrainNode":   `name: ` + anyNode + `cancel: <true|false>`,
	"ReplaceNode": `old: ` + anyNode + `with: "t9" accept_loss: true`,
	"RemoveNode":  `name: ` + anyNode + `force: true accept_loss: true`,
	"Scrub":       `now: true`,

	"ConnectVCenter":       ``,
	"DisconnectVCenter":    ``,
	"ForgetVCenterMatch":   ofGroup,
	"DismissChecklistItem": `name: "archive"`,
}

// loneCallsLeftOut lists the other methods that the schema does not mark as read-only, by the reason.
var loneCallsLeftOut = map[string][]string{
	"only reads disk content":                        {"ReadPoint", "StreamBranch", "ExportSeed", "ListFiles", "ReadFile", "ReadTree", "ListFileVersions", "Bisect"},
	"starts a process, which only creates new files": {"RestoreFiles"},
}

// loneMoves are calls that get somewhere only together, or that should be tried at each kind of daemon.
// A step without a request gets that of loneCalls.
var loneMoves = []string{
	"call NODE DropBranch; call s1 DropBranch; call NODE ApproveRequest",
	`call s1 ChangeGroup group: "g" unlabel: "tier"; wait 2s`,
	`call NODE ChangeGroup group: "g" host: "s1" unlabel: "tier"; wait 2s; call NODE AcceptPolicy; call NODE ApproveRequest`,
	`call NODE PutPolicy text: "{name: bronze, priority: 50, match: {groups: {tier: bronze}}, rpo: 1d, archive: {keep_daily: 1}}"; call NODE CreateGroup; wait 2s`,
	`call NODE DeleteGroup group: "g" host: "s1"; call NODE ProtectGroup; call NODE CreateGroup ` + ofGroup + `host: "s1" ` + theDisk + otherLabels + `; wait 2s; call NODE Resynchronise; wait 2s`,
	`call NODE UnprotectGroup group: "g" delete_points: true; call NODE ForgetGroup; call NODE ApproveRequest; wait 12s; call NODE ProtectGroup; wait 2s`,
	`call NODE UnprotectGroup group: "g"; call NODE DeletePolicy; call NODE LabelHost; call NODE ProtectGroup; wait 2s`,
	"call NODE PutPolicy; call NODE AcceptPolicy; call NODE ApproveRequest; call NODE CancelRequest",
	"call NODE UnpinPoint; call NODE PinPoint; call NODE CancelRequest",
	"call NODE UnplannedFailover; call NODE LabelHost; call NODE CancelFailover; wait 2s",
	"call NODE CommitFailover; call NODE ReverseReplicate; wait 3s; call NODE Failback; wait 3s",
}

// checkLoneCalls returns a problem for each changing method that the lone operator neither calls nor
// leaves out for a reason.
func checkLoneCalls() (problems []string) {
	listed := slices.Concat(slices.Collect(maps.Values(loneCallsLeftOut))...)
	listed = slices.AppendSeq(listed, maps.Keys(loneCalls))
	for name, call := range calls.All() {
		if !call.ReadOnly && !slices.Contains(listed, name) {
			problems = append(problems, "the lone operator does not know the call "+name+": add it to internal/testkit/simulator/lonecalls.go")
		}
	}
	for _, name := range listed {
		if call := calls.Named(name); call.Safeguard == 0 {
			problems = append(problems, "lonecalls.go lists "+name+", which is no changing method")
		}
	}
	return problems
}

// drawLoneMoves returns each call and each move in a random order. The calls that may wait for a safeguard,
// or that act on a host, come three times.
func (s *site) drawLoneMoves() []string {
	moves := slices.Clone(loneMoves)
	for _, method := range slices.Sorted(maps.Keys(loneCalls)) {
		times := 1
		if safeguard := calls.Named(method).Safeguard; safeguard == calls.Delayed || safeguard == calls.ActsOnHost {
			times = 3
		}
		moves = append(moves, slices.Repeat([]string{"call ANY " + method}, times)...)
	}
	s.rand.Shuffle(len(moves), func(i, j int) { moves[i], moves[j] = moves[j], moves[i] })
	return moves
}

var (
	choice    = regexp.MustCompile(`<[^<>]*>`)
	loneValue = regexp.MustCompile(`\$[A-Z]+`)
)

// loneValues draw the values that depend on the site's state. parseRequest replaces $ROOT, which differs in a replay.
var loneValues = map[string]func(*site) string{
	"$ROOT":    func(*site) string { return "$ROOT" },
	"$BRANCH":  func(s *site) string { return cmp.Or(append(slices.Sorted(maps.Keys(s.guarded.branches)), "none")...) },
	"$CHANNEL": func(s *site) string { return s.guarded.channel },
	"$PINNED":  func(s *site) string { return strings.TrimPrefix(pick(s, s.guarded.pins), "1:") },
	"$POINT":   (*site).drawPoint,
	"$REQUEST": (*site).drawRequest,
	"$PIN":     (*site).drawPin,
}

// choose makes the choices in a request.
func (s *site) choose(request string) string {
	return choice.ReplaceAllStringFunc(request, func(options string) string {
		return pick(s, strings.Split(options[1:len(options)-1], "|"))
	})
}

// completeCall turns a step of a move into one that can be taken and replayed. The host ANY becomes
// one of the daemons that accept the call.
func (s *site) completeCall(step string) string {
	words := strings.SplitN(step, " ", 4)
	if words[0] != "call" {
		return step
	}
	to, method, request := words[1], words[2], loneCalls[words[2]]
	if len(words) > 3 {
		request = words[3]
	}
	request = loneValue.ReplaceAllStringFunc(s.choose(request), func(name string) string { return loneValues[name](s) })
	switch to {
	case "NODE":
		to = s.drawNode()
	case "ANY":
		roles := map[pki.Role][]calls.Role{pki.RoleTarget: {calls.Node}, pki.RoleSource: {calls.Host, calls.GroupHost}, pki.RoleRelay: {calls.Relay}}
		by := calls.Named(method).For(s.parseRequest(method, request)).By
		accepting := slices.DeleteFunc([]string{s.drawNode(), sourceName, relayName}, func(name string) bool {
			return !slices.ContainsFunc(roles[s.host(name).role], by.Admits)
		})
		to = pick(s, accepting)
	}
	return strings.TrimSpace(fmt.Sprintf("call %s %s %s", to, method, request))
}

// drawPin returns the name of any pin, including those that the site has set itself.
func (s *site) drawPin() string {
	r, _ := ask(s, s.runningNode(), (*admin.Client).GetRetention, &adminv1.GetRetentionRequest{Group: group}) // no answer is no pin
	if len(r.GetPins()) == 0 {
		return "none"
	}
	return pick(s, r.Pins).GetName()
}
