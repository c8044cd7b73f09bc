package simulator

import (
	"context"
	"fmt"
	"os"
	"reflect"
	"strings"
	"time"

	"google.golang.org/protobuf/encoding/prototext"
	"google.golang.org/protobuf/proto"

	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/internal/site/calls"
)

// The lone operator has a certificate and is an approver, but no second person ever agrees. It makes every
// changing call, to nodes, the host and the relay, and accepts every consequence. It must not be able to
// weaken the group's protection, or to delete a recovery point or a branch.
//
// lonecalls.go has its calls, and protection.go judges the site.

// LoneOperator is the Runner.Theme of these runs. They have no faults, and use no other category.
const LoneOperator = "lone operator"

// These are first steps of such a run. Only a group without a branch can be removed and protected again.
const (
	withApprovers = "with-approvers"
	withBranch    = "with-branch"
)

// loneDelay is short, so that a request which only waits for the delay runs before the run ends.
const loneDelay = 10 * time.Second

// The policies that protect the group. One depends on the group's labels, and one on the host's.
const (
	goldPolicy = "{name: gold, match: {groups: {tier: gold}}, retention: 'every=1d,1d=365d', rpo: 30s, archive: {keep_daily: 14}}"
	prodPolicy = "{name: prod, match: {hosts: {env: prod}}, shutdown_grace: 5m, checks: [{script: fsck, every: 1d}]}"
)

// exploreAlone takes the lone operator's steps. The seed also chooses what the site is like.
func (s *site) exploreAlone(seed uint64) {
	size := oneNode
	if seed%8 == 0 {
		size = ""
	}
	s.build(true, size)
	s.appointApprovers(seed%4 != 1)
	if seed%2 == 1 {
		s.take("allow-remote-protect")
	}
	if seed%3 == 0 { // A lock would hide other faults if every run had one.
		s.take("lock 1h")
	}
	for _, move := range s.drawLoneMoves() {
		for _, step := range ParseSteps(move) {
			s.take(s.completeCall(step))
		}
	}
	s.take("outwait-requests")
}

// appointApprovers gives the site everything that the safeguards protect, and then turns them on.
func (s *site) appointApprovers(branch bool) {
	fmt.Println(stepPrefix + withApprovers)
	node := s.runningNode()
	asRoot := func(h *host, command string) {
		if !s.operate(h.name, strings.Fields(command)) {
			fail("start", "redoubt %s: %s", command, s.lastOutput)
		}
		s.check()
	}
	must(os.WriteFile("gold.yaml", []byte(goldPolicy), 0o600))
	must(os.WriteFile("prod.yaml", []byte(prodPolicy), 0o600))
	must(os.Mkdir("vault", 0o700))
	if s.mounts {
		must(mountTmpfs("vault"))
	}
	for _, name := range []string{"vault/a", "vault/b"} {
		must(os.Mkdir(name, 0o700))
	}
	asRoot(node, "archive setup --bucket "+s.root+"/vault/a")
	asRoot(s.source(), "group set g --label tier=gold")
	s.setUpPager()
	for _, command := range []string{"host label s1 env=prod", "policy put gold.yaml --shorten", "policy put prod.yaml", "plan put plan.yaml"} {
		asRoot(node, command)
	}
	s.doAll("write data 1; wait 2s")
	asRoot(node, "retention pin g kept")
	if branch { // The failover loses the second write, which the host then keeps.
		fmt.Println(stepPrefix + withBranch)
		s.doAll("write data 2; wait 2s")
		asRoot(s.source(), "group pause g")
		s.doAll("write data 3")
		for _, command := range []string{"failover unplanned g", "failover commit g", "reverse g --wait", "failback g"} {
			asRoot(node, command)
		}
		s.settle(time.Minute)
	}
	asRoot(node, "safeguards set --delay "+loneDelay.String())
	s.doAll("write data 4; wait 2s")

	s.people = map[string]*admin.Client{}
	for _, name := range []string{"alice", "bob"} {
		must(pki.Issue("ca", name, pki.Identity{Role: pki.RoleOperator, Name: name}, nil, certLifetime))
	}
	s.callAs("alice", node, "SetSafeguards", `approvers: ["alice", "bob"]`)
	s.callAs("bob", node, "ApproveRequest", fmt.Sprintf("id: %q", s.drawRequest()))
	time.Sleep(3 * time.Second)
	s.guarded = s.recordProtection(branch)
}

// allowRemoteProtect lets the site manage the host's images.
func (s *site) allowRemoteProtect() {
	h := s.source()
	text, err := os.ReadFile(h.path("redoubtd.yaml"))
	must(err)
	allowed := fmt.Sprintf("source: {allow_remote_protect: true, remote_disks: [%q], ", h.path("images", "*"))
	must(os.WriteFile(h.path("redoubtd.yaml"), []byte(strings.Replace(string(text), "source: {", allowed, 1)), 0o600))
	s.stop(h)
	s.start(h)
	s.settle(time.Minute)
}

// lockRetention has root lock the group's retention.
func (s *site) lockRetention(period string) {
	if ok, out := s.redoubt(s.runningNode(), "retention", "lock", group, period); !ok {
		fail("start", "cannot lock the retention: %s", out)
	}
	s.guarded.lock = duration(period)
}

// parseRequest reads a request in the text format of protocol buffers.
func (s *site) parseRequest(method, text string) proto.Message {
	request, _ := calls.NewRequest(method)
	must(prototext.Unmarshal([]byte(strings.ReplaceAll(text, "$ROOT", s.root)), request))
	return request
}

// callAs makes a call over the network with a person's certificate, and accepts its consequences.
// A refusal is no failure.
func (s *site) callAs(person string, h *host, method, request string) {
	message := s.parseRequest(method, request)
	c := s.people[person+" "+h.name]
	if c == nil {
		cred, err := pki.Load(person)
		must(err)
		c, err = admin.Dial("https://"+h.name+":7700", cred)
		must(err)
		c.UseDialer(s.net.Attach(person).Dial)
		s.people[person+" "+h.name] = c
	}
	ctx, cancel := context.WithTimeout(admin.Accepting(context.Background(), admin.AcceptAll), commandTimeout)
	defer cancel()
	results := reflect.ValueOf(c).MethodByName(method).Call([]reflect.Value{reflect.ValueOf(ctx), reflect.ValueOf(message)})
	err, _ := results[1].Interface().(error)
	s.logf("%s at %s: %s %s: %v", person, h.name, method, request, err)
	if err == nil {
		fmt.Println(countPrefix + "lone calls that succeeded")
	} else {
		fmt.Println(countPrefix + "lone calls that were refused or wait for approval")
	}
}

// drawRequest returns the ID of a request that waits.
func (s *site) drawRequest() string {
	list, _ := ask(s, s.runningNode(), (*admin.Client).ListRequests, &adminv1.ListRequestsRequest{}) // no answer is no request
	if len(list.GetRequests()) == 0 {
		return "none"
	}
	return pick(s, list.Requests).GetId()
}
