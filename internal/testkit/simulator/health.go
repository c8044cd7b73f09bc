package simulator

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/internal/site/health"
)

// reportLimit is how long a problem may take to show at the site.
const reportLimit = time.Minute

// allReasons returns the reasons of a daemon and of its groups. ok is false if it does not answer.
func (s *site) allReasons(h *host) (all []*adminv1.HealthReason, ok bool) {
	st, err := ask(s, h, (*admin.Client).GetStatus, &adminv1.GetStatusRequest{})
	all = st.GetNode().GetHealth().GetReasons()
	for _, g := range st.GetGroups() {
		all = append(all, g.GetHealth().GetReasons()...)
	}
	return all, err == nil
}

// severity returns 0 for Normal, 1 for Warning and 2 for Critical.
func severity(reasons []*adminv1.HealthReason) int {
	if slices.ContainsFunc(reasons, func(r *adminv1.HealthReason) bool { return r.Level == health.Critical }) {
		return 2
	}
	return min(len(reasons), 1)
}

// checkSiteHealth fails if, for reportLimit, a node is healthier than a host or relay that it can reach.
func (s *site) checkSiteHealth() {
	if time.Since(s.healthChecked) < reportLimit/4 { // Looking after every step would slow the runs.
		return
	}
	began := time.Now()
	for hidden := s.hiddenProblem(); hidden != ""; hidden = s.hiddenProblem() {
		if !s.healthDiffered { // Waiting for each report would leave no mishap that strikes before it.
			s.healthChecked, s.healthDiffered = began, true
			return
		}
		if time.Since(began) >= reportLimit {
			fail("hidden problem", "%s", hidden)
		}
		time.Sleep(2 * time.Second)
	}
	s.healthChecked, s.healthDiffered = time.Now(), false
}

// hiddenProblem describes a node that is healthier than a host or relay that it can reach, if there is one.
func (s *site) hiddenProblem() string {
	if s.host(cloneName) != nil {
		return "" // The site cannot tell which of the two reports for the host.
	}
	for _, h := range s.named("primary") {
		atHost, _ := s.allReasons(h)
		for _, node := range s.named("secondary") {
			if len(atHost) == 0 || node.group == nil || s.net.IsCut(h.name, node.name) {
				continue
			}
			if atNode, ok := s.allReasons(node); ok && severity(atNode) < severity(atHost) {
				return fmt.Sprintf("%s has the reasons %v\nbut %s only %v", h.name, atHost, node.name, atNode)
			}
		}
	}
	return ""
}

// setUpPager adds an alert channel for critical problems, with the default settings.
func (s *site) setUpPager() {
	l, err := s.net.Attach("pager").Listen("pager:80")
	must(err)
	receive := func(_ http.ResponseWriter, r *http.Request) {
		var m struct {
			Data struct {
				Incidents []struct{ Codes []string }
			}
		}
		if json.NewDecoder(r.Body).Decode(&m) != nil {
			return // The sender has crashed.
		}
		for _, in := range m.Data.Incidents {
			for _, code := range in.Codes {
				s.paged.Store(code, true)
			}
		}
	}
	go func() { must(http.Serve(l, http.HandlerFunc(receive))) }()
	must(os.WriteFile("pager.url", []byte("http://pager/"), 0o600))
	if ok, out := s.redoubt(s.runningNode(), "alert", "setup", "--webhook", "pager.url", "--level", "critical"); !ok {
		fail("start", "cannot set up alerts: %s", out)
	}
	time.Sleep(15 * time.Second) // until the host has the channel
}

// expectCritical waits until owner has found a Critical problem. Within reportLimit, the code must
// then be in the status and the metrics of the witnesses, and in an alert.
func (s *site) expectCritical(owner *host, witnesses []*host, code string) {
	has := func(h *host) bool {
		all, _ := s.allReasons(h)
		return slices.ContainsFunc(all, func(r *adminv1.HealthReason) bool {
			return r.Code == code && r.Level == health.Critical && (h != owner || r.ReportedBy == "")
		})
	}
	await := func(deadline time.Time, what string, h *host, done func(*host) bool) {
		for ; !done(h); time.Sleep(2 * time.Second) {
			if time.Now().After(deadline) {
				all, _ := s.allReasons(h)
				fail("hidden problem", "%s is missing from %s of %s, which has: %v", code, what, h.name, all)
			}
		}
	}
	await(time.Now().Add(2*verifyPeriod), "the own status", owner, has)
	deadline := time.Now().Add(reportLimit)
	metric := regexp.MustCompile(`(?m)^redoubt_health_reason\{.*code="` + code + `".*\} 2$`)
	for _, h := range witnesses {
		if !h.running() {
			continue
		}
		await(deadline, "the status", h, has)
		await(deadline, "the metrics", h, func(h *host) bool { return metric.Match(s.metrics(h)) })
		if ok, out := s.redoubt(h, "status", "--check"); ok || !strings.HasPrefix(out, "REDOUBT CRITICAL") {
			fail("hidden problem", "status --check on %s prints: %s", h.name, out)
		}
	}
	await(deadline, "the alerts", owner, func(*host) bool {
		_, paged := s.paged.Load(code)
		return paged
	})
}

func (s *site) metrics(h *host) []byte {
	port := s.net.Attach(h.name)
	defer port.Close()
	client := http.Client{Transport: &http.Transport{DialContext: func(ctx context.Context, _, addr string) (net.Conn, error) { return port.Dial(ctx, addr) }}}
	r, err := client.Get("http://" + h.name + ":9770/metrics")
	must(err)
	defer r.Body.Close()
	text, err := io.ReadAll(r.Body)
	must(err)
	return text
}

// plant has a daemon find Critical reasons whose causes cannot be simulated. of is the group, or empty.
func (s *site) plant(h *host, of string, codes []string) {
	var reasons []health.Reason
	for _, code := range codes {
		reasons = append(reasons, health.Reason{Level: health.Critical, Code: code, Text: "planted"})
	}
	h.planted.Store(of, reasons)
}

// plantedReasons implements daemon.Machine.Problems.
func (h *host) plantedReasons(of redoubt.GroupID) []health.Reason {
	if reasons, ok := h.planted.Load(string(of)); ok {
		return reasons.([]health.Reason)
	}
	return nil
}

// healthStep takes one of the steps by which fixed lists raise health codes and follow them.
func (s *site) healthStep(verb string, args []string) {
	switch verb {
	case "pager":
		s.setUpPager()
	case "critical": // OWNER WITNESSES CODE
		s.expectCritical(s.host(args[0]), s.named(args[1]), args[2])
	case "paged": // CODE...: exactly these have been in alerts
		var got []string
		for code := range s.paged.Range {
			got = append(got, code.(string))
		}
		if slices.Sort(got); !slices.Equal(got, args) {
			fail("wrong output", "the alerts had the codes %v", got)
		}
	case "alerted": // CODE: it has been in an alert
		if _, ok := s.paged.Load(args[0]); !ok {
			fail("hidden problem", "no alert had the code %s", args[0])
		}
	case "plant": // HOST CODE...
		s.plant(s.host(args[0]), "", args[1:])
	case "plant-in-group": // HOST CODE...
		s.plant(s.host(args[0]), group, args[1:])
	case "add-runner": // HOST
		s.start(s.addHost(args[0], pki.RoleRunner, "runner: {targets: ["+founders+"]}\nlibvirt: {socket: "+s.root+"/no-libvirt}"))
	case "certificate": // HOST LIFETIME
		h := s.host(args[0])
		s.stop(h)
		must(os.RemoveAll(h.path("identity")))
		must(pki.Issue("ca", h.path("identity"), pki.Identity{Role: h.role, Name: h.name}, nil, duration(args[1])))
		s.start(h)
	default:
		panic("unknown step: health " + verb)
	}
}
