package service

import (
	"context"
	"slices"
	"time"

	"github.com/redoubt-dr/redoubt"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/internal/base/rpc"
	"github.com/redoubt-dr/redoubt/internal/doctor"
	"github.com/redoubt-dr/redoubt/internal/restore/guestfs/appliance"
)

const (
	// A node takes at most this much from each host, so that one host cannot crowd out the others.
	maxFindings    = 200
	maxFindingText = 2000
	// hostListLimit bounds the wait for the list of hosts.
	hostListLimit = 5 * time.Second
)

// diagnosis checks this daemon's computer and, at a node, has the rest of the site check theirs.
type diagnosis struct {
	*roles
	status   *status
	computer func() *doctor.Computer
	runner   doctor.Runner
}

// DescribeComputer says what Diagnose examines. It is called before the first request.
func (s *diagnosis) DescribeComputer(computer func() *doctor.Computer) { s.computer = computer }

// Diagnose runs the checks of "redoubt doctor".
func (s *diagnosis) Diagnose(ctx context.Context, r *adminv1.DiagnoseRequest) (*adminv1.DiagnoseResponse, error) {
	if r.GetChecklist() {
		return s.onlyChecklist(ctx)
	}
	others := make(chan doctor.Findings, 1)
	if r.GetSite() && s.target != nil {
		go func() { others <- s.diagnoseSite(ctx) }()
	} else {
		others <- nil
	}
	c := s.computer()
	if s.target == nil && (s.source != nil || s.node.Config.Runner != nil) {
		c.DialBack = s.askToDialBack
	}
	checks := append(c.Checks(), doctor.Check{Name: doctor.Health, Subject: "the daemon's status", Run: s.healthFindings})
	if s.target != nil {
		checks = append(checks, doctor.Check{Name: doctor.Tools, Subject: "libguestfs", Run: guestfsFindings},
			doctor.Check{Name: doctor.Setup, Subject: "the site's checklist", Run: s.target.checklist},
			doctor.Check{Name: doctor.Encryption, Subject: "the node's key file", Run: s.keyFileFindings},
			doctor.Check{Name: doctor.Versions, Subject: "the versions of the other daemons", Run: s.leftBehind})
	}
	own := s.runner.Run(ctx, checks...)
	return &adminv1.DiagnoseResponse{Findings: slices.Concat(own.On(s.node.Name), <-others).Merged()}, ctx.Err()
}

func (s *diagnosis) keyFileFindings(context.Context) doctor.Findings {
	if s.target.Keys == nil || !s.target.Keys.Status().Encrypt {
		return nil
	}
	return doctor.KeyFiles(s.computer().Config)
}

func (s *diagnosis) askToDialBack(ctx context.Context, call rpc.CallFunc) (bool, error) {
	var answer dialBack
	err := call(ctx, methodDialBack, s.node.Advertise, &answer)
	return answer.Reached, err
}

func (s *diagnosis) healthFindings(ctx context.Context) doctor.Findings {
	st, err := s.status.GetStatus(ctx, &adminv1.GetStatusRequest{})
	if err != nil {
		return doctor.NotDiagnosed(err)
	}
	return doctor.FromStatus(st)
}

func guestfsFindings(context.Context) doctor.Findings {
	if appliance.Check("") != nil {
		return doctor.Found(doctor.Tools, doctor.Note, "libguestfs is not installed, so files cannot be restored from XFS, Btrfs, NTFS, FAT or LVM", "install "+appliance.Packages)
	}
	return doctor.Passed(doctor.Tools, "libguestfs is installed")
}

// diagnoseSite returns the findings of the other nodes and of the protected hosts.
func (s *diagnosis) diagnoseSite(ctx context.Context) (out doctor.Findings) {
	ctx, cancel := context.WithTimeout(ctx, doctor.SiteLimit)
	defer cancel()
	var members []member
	for _, n := range s.target.Node.Catalog().Nodes() {
		if n.State.Member() && string(n.ID) != s.node.Name {
			members = append(members, member{Identity: pki.Identity{Role: pki.RoleTarget, Name: string(n.ID)}, addr: n.Addr})
		}
	}
	listing, cancel := context.WithTimeout(ctx, hostListLimit)
	defer cancel()
	hosts, err := s.target.protectedHosts(listing)
	if err != nil {
		out = doctor.Found(doctor.Daemon, doctor.Warning, "the protected hosts were not checked, because this node cannot list them: "+err.Error(), "run redoubt doctor on each host").On(s.node.Name)
	}
	members = append(members, slices.DeleteFunc(hosts, func(m member) bool { return m.Role == pki.RoleTarget })...)
	return append(out, slices.Concat(askEach(members, parallelHosts, func(m member) doctor.Findings { return s.diagnoseMember(ctx, m).On(m.Name) })...)...)
}

func (s *diagnosis) diagnoseMember(ctx context.Context, m member) doctor.Findings {
	c, err := s.peers.connect(ctx, m)
	if err != nil && m.unlisted {
		return nil
	} else if err != nil {
		return doctor.Found(doctor.Ports, doctor.Problem, causeText(err), redoubt.Hint(err))
	}
	defer c.Close()
	r, err := c.Diagnose(ctx, &adminv1.DiagnoseRequest{})
	found := doctor.Findings(r.GetFindings())
	if err != nil {
		found = doctor.NotDiagnosed(err)
		if st, err := c.GetStatus(ctx, &adminv1.GetStatusRequest{}); err == nil {
			found = slices.Concat(found, doctor.CompareVersions(m.Name, st.GetNode().GetVersion()), doctor.FromStatus(st))
		}
	}
	if m.Role == pki.RoleTarget { // This node reports on the same groups.
		found = slices.DeleteFunc(found, func(f *adminv1.Finding) bool { return len(f.Groups) > 0 })
	}
	found = slices.DeleteFunc(found, func(f *adminv1.Finding) bool { return f.Item != nil }) // This node has the same checklist.
	if len(found) > maxFindings {
		found = append(found[:maxFindings], doctor.Found(doctor.Daemon, doctor.Warning, "there are more findings than this list shows", "run redoubt doctor on "+m.Name)...)
	}
	for _, f := range found {
		f.Text, f.Fix = redoubt.Clip(f.Text, maxFindingText), redoubt.Clip(f.Fix, maxFindingText)
	}
	return found
}
