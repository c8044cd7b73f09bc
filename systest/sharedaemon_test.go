package systest

import (
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/demo/site"
	"github.com/redoubt-dr/redoubt/internal/base/crashpoint"
	"github.com/redoubt-dr/redoubt/internal/disk/nbdclient"
	"github.com/redoubt-dr/redoubt/internal/share/agent"
	"github.com/redoubt-dr/redoubt/internal/testkit/oracle"
)

// These tests run real daemons with a standInAgent each. They show what the daemons ask of the
// agent, and nothing about LIO.

const (
	homeInitiator = "iqn.1991-05.com.microsoft:home"
	siteInitiator = "iqn.1991-05.com.microsoft:recovery"
	testInitiator = "iqn.1991-05.com.microsoft:lab"
)

type standInBed struct {
	*bed
	agents map[*site.Node]*standInAgent
	seen   map[string]bool // the targets and serial numbers so far
}

func newStandInBed(t *testing.T, o site.Options) *standInBed {
	b := &standInBed{bed: layBed(t, o, oracle.DefaultMix(), twoDisks(4)...), agents: map[*site.Node]*standInAgent{}, seen: map[string]bool{}}
	for _, n := range b.site.Nodes() {
		socket := filepath.Join(b.dir, n.Name+".agent")
		b.agents[n], n.Env = newStandInAgent(t, socket), append(n.Env, "REDOUBT_SHARE_SOCKET="+socket)
	}
	b.start()
	b.copied()
	for _, n := range b.site.Targets {
		b.wait(n, "all nodes", func(st *adminv1.GetStatusResponse, g *adminv1.Group) error {
			if g.GetState() != "Protected" || slices.ContainsFunc(st.Cluster, func(n *adminv1.ClusterNode) bool { return !n.Alive }) {
				return errors.New("not yet")
			}
			return nil
		})
	}
	return b
}

func (b *standInBed) try(n *site.Node, line string) (string, error) {
	return b.site.Run(b.ctx, append([]string{"--socket", n.AdminSocket()}, strings.Fields(line)...)...)
}

// ok runs a command that must succeed, and print all the texts. GROUP stands for the group's name.
func (b *standInBed) ok(n *site.Node, line string, texts ...string) string {
	b.Helper()
	out, err := b.try(n, strings.ReplaceAll(line, "GROUP", groupName))
	b.must(err)
	for _, text := range texts {
		if !strings.Contains(strings.ReplaceAll(out, `": `, `":`), text) {
			b.Fatalf("%s printed no %q:\n%s", line, text, out)
		}
	}
	return out
}

func (b *standInBed) refused(n *site.Node, line, text string) {
	b.Helper()
	if _, err := b.try(n, strings.ReplaceAll(line, "GROUP", groupName)); err == nil || !strings.Contains(err.Error(), text) {
		b.Fatalf("%s: got %v, want an error with %q", line, err, text)
	}
}

// shared waits until the agent of n has the only share of all, which is for initiator.
func (b *standInBed) shared(n *site.Node, initiator string) (s agent.Share) {
	b.Helper()
	b.until(func() bool {
		count := 0
		for _, a := range b.agents {
			count += len(a.shares())
		}
		own := b.agents[n].shares()
		if len(own) == 1 {
			s = own[0]
		}
		return count == 1 && len(own) == 1 && len(s.Initiators) == 1 && s.Initiators[0].Name == initiator
	})
	return s
}

// fresh is shared, for a share whose identity must be new.
func (b *standInBed) fresh(n *site.Node, initiator string) (s agent.Share) {
	b.Helper()
	b.until(func() bool {
		s = b.shared(n, initiator)
		return !b.seen[s.Target] && !b.seen[s.Serial[:25]]
	})
	b.seen[s.Target], b.seen[s.Serial[:25]] = true, true
	return s
}

// shows waits until the status of n has a working share with that target, and so many clients of disk a.
func (b *standInBed) shows(n *site.Node, target string, clients uint32) {
	b.Helper()
	b.wait(n, "the share "+target, func(_ *adminv1.GetStatusResponse, g *adminv1.Group) error {
		if d := g.GetDisks(); len(d) == 0 || d[0].GetShare().GetTarget() != target || d[0].Share.State != "ready" || d[0].Clients != clients {
			return fmt.Errorf("the shares are %v, and the disks %v", g.GetShares(), d)
		}
		return nil
	})
}

func (b *standInBed) login(n *site.Node, s agent.Share, in bool) {
	a := b.agents[n]
	a.locked(func() { a.luns[s.Target].loggedIn = in })
}

func (b *standInBed) reports(n *site.Node, code string, want bool) {
	b.Helper()
	b.wait(n, fmt.Sprint(code, " to be ", want), func(_ *adminv1.GetStatusResponse, g *adminv1.Group) error {
		if slices.ContainsFunc(g.GetHealth().GetReasons(), func(r *adminv1.HealthReason) bool { return r.Code == code }) != want {
			return fmt.Errorf("the health is %v", g.GetHealth())
		}
		return nil
	})
}

// gaveUp reports whether a daemon has fenced a disk without waiting any longer for the agent, as it
// may on an overloaded computer.
func (b *standInBed) gaveUp() bool {
	return slices.ContainsFunc(b.site.Nodes(), func(n *site.Node) bool {
		log, err := os.ReadFile(n.LogPath())
		b.must(err)
		return strings.Contains(string(log), "cannot confirm that the iSCSI initiators were logged out")
	})
}

// putPlan stores the plan p, whose script copies REDOUBT_SHARES to the file that it returns.
func (b *standInBed) putPlan(node *site.Node, scripts string) (seen string) {
	b.Helper()
	seen, plan := filepath.Join(b.dir, "seen"), filepath.Join(b.dir, "plan.yaml")
	b.must(errors.Join(os.WriteFile(filepath.Join(scripts, "show"), []byte("#!/bin/sh\nprintf %s \"$REDOUBT_SHARES\" >"+seen+"\n"), 0o755),
		os.WriteFile(plan, []byte("{version: 1, name: p, node: "+node.Name+", stages: [{name: s, groups: [{name: "+groupName+"}], post: [{name: show, script: show}]}]}"), 0o600)))
	b.ok(node, "plan put "+plan)
	return seen
}

// loggedOutInTime fails if a share with a session has outlasted the writes to its disk.
func (b *standInBed) loggedOutInTime() {
	b.Helper()
	for n, a := range b.agents {
		a.locked(func() {
			if len(a.late) > 0 && !b.gaveUp() {
				b.Errorf("%s removed %v only after their disks had stopped", n.Name, a.late)
			}
		})
	}
}

// The identity of a share stays across restarts, a cancelled failover and a move. It changes with a
// test, a failover, another recovery point, a failback and a rollback.
func TestShareIdentityFollowsTheGeneration(t *testing.T) {
	b := newStandInBed(t, site.Options{})
	host, t1, t2 := b.site.Source, b.site.Targets[0], b.site.Targets[1]
	b.ok(host, "disk share GROUP a --initiator "+homeInitiator)
	b.ok(t2, "disk share GROUP a --initiator "+siteInitiator)
	b.ok(t2, "disk share GROUP a --test --initiator "+testInitiator)
	home := b.fresh(host, homeInitiator)
	b.shows(host, home.Target, 0)

	// Each test has a target of its own, for other initiators and with another secret.
	var test agent.Share
	for round := range 2 {
		out := b.ok(t1, "failover test GROUP", "Connect-IscsiTarget")
		test = b.agents[t1].shares()[0]
		if b.seen[test.Target] || b.seen[test.Serial[:25]] || !strings.Contains(out, test.Target) || len(test.Initiators) != 1 || test.Initiators[0].Name != testInitiator {
			t.Fatalf("the test has the share %v, and printed\n%s", test, out)
		}
		b.seen[test.Target], b.seen[test.Serial[:25]] = true, true
		if round == 0 {
			t1.Kill()
			b.must(t1.Start())
			b.until(func() bool {
				out, _ := b.try(t1, "export list")
				return strings.Contains(out, test.Target) && strings.Contains(out, " ready ")
			})
		}
		b.login(t1, test, true)
		b.ok(t1, "failover cleanup GROUP")
		b.shared(host, homeInitiator)
	}

	// The host dies after stopping its clients. The failover is cancelled, which lets them back.
	env := host.Env
	host.Kill()
	host.Env = append(slices.Clone(env), crashpoint.Env+"=source.stop.durable")
	b.must(host.Start())
	b.login(host, home, true)
	b.shows(host, home.Target, 1)
	b.until(func() bool {
		out, _ := b.try(t1, "failover planned "+groupName+" --dry-run")
		return strings.Contains(out, "in use on "+host.Name+" by iSCSI initiator "+homeInitiator+" at 192.0.2.7")
	})
	b.ok(t1, "failover planned GROUP --yes --no-wait --stop-limit 10m")
	b.killed(host)
	if left := b.agents[host].shares(); len(left) > 0 && !b.gaveUp() {
		t.Fatalf("the stopped host still shares %v", left)
	}
	b.ok(t1, "job cancel GROUP")
	host.Env = env
	b.must(host.Start())
	b.until(func() bool { return len(b.agents[host].shares()) == 1 })
	b.login(host, home, false)
	b.shows(host, home.Target, 0)
	b.wait(t1, "the end of the job", func(_ *adminv1.GetStatusResponse, g *adminv1.Group) error {
		if g.GetJob() != nil || !g.GetLink().GetConnected() {
			return fmt.Errorf("job %v, link %v", g.GetJob(), g.GetLink())
		}
		return nil
	})

	out := b.ok(t1, "failover planned GROUP --yes --node "+t1.Name)
	away := b.fresh(t1, siteInitiator)
	if secret := away.Initiators[0].Secret; !strings.Contains(out, away.Target) || secret == test.Initiators[0].Secret || secret == home.Initiators[0].Secret {
		t.Fatalf("production has the share %v, or another share's secret, and the failover printed\n%s", away, out)
	}
	b.login(t1, away, true)
	b.ok(t1, "failover change GROUP --at latest")
	away = b.fresh(t1, siteInitiator)
	b.ok(t1, "failover commit GROUP")

	// The portal stays when production moves, and the new node counts its initiators.
	b.login(t1, away, true)
	b.ok(t1, "failover move GROUP --to "+t2.Name)
	b.shows(t2, away.Target, 1)
	if now := b.shared(t1, siteInitiator); now.Target != away.Target || now.Serial != away.Serial {
		t.Fatalf("the move has changed %v to %v", away, now)
	}
	out = b.ok(t2, "failback GROUP --all-steps --yes")
	if home = b.fresh(host, homeInitiator); !strings.Contains(out, home.Target) {
		t.Fatalf("the failback printed no %s:\n%s", home.Target, out)
	}

	// An initiator blocks a rollback, but the agent's own connection does not.
	b.login(host, home, true)
	b.shows(host, home.Target, 1)
	b.refused(t1, "rollback GROUP --at latest --yes", "iSCSI initiator "+homeInitiator)
	b.login(host, home, false)
	b.shows(host, home.Target, 0)
	b.ok(t1, "rollback GROUP --at latest --yes")
	home = b.fresh(host, homeInitiator)

	b.loggedOutInTime()

	// A host that has been replaced hardly waits for the logout.
	b.login(host, home, true)
	b.ok(t1, "failover unplanned GROUP")
	b.fresh(t1, siteInitiator)
}

// A takeover may lose writes, so the standby shares the disk under a new identity.
func TestShareAfterATakeover(t *testing.T) {
	b := newStandInBed(t, site.Options{SiteFlush: true})
	t1 := b.site.Targets[0]
	b.ok(t1, "failover unplanned GROUP")
	b.ok(b.site.Targets[1], "disk share GROUP a --initiator "+siteInitiator, "Connect-IscsiTarget")
	first := b.fresh(t1, siteInitiator)
	g := b.wait(t1, "a standby and full redundancy", func(_ *adminv1.GetStatusResponse, g *adminv1.Group) error {
		if g.GetProduction().GetStandby() == "" || g.GetRedundancy().GetDegradedSegments() > 0 {
			return fmt.Errorf("%v, %v", g.GetProduction(), g.GetRedundancy())
		}
		return nil
	})
	standby, err := b.site.Node(g.Production.Standby)
	b.must(err)
	t1.Kill()
	b.until(func() bool { return len(b.agents[standby].shares()) == 1 })
	b.must(t1.Start()) // It removes the target that its agent has kept.
	second := b.fresh(standby, siteInitiator)
	b.shows(t1, second.Target, 0)
	if second.Initiators[0] != first.Initiators[0] {
		t.Fatal("the secret has changed")
	}
}

// A planned failover is refused if the node cannot share. If a share fails nevertheless, the command
// or the plan's step fails, and the disks stay where they have gone.
func TestShareThatDoesNotStart(t *testing.T) {
	scripts := t.TempDir()
	b := newStandInBed(t, site.Options{Targets: 1, Scripts: scripts})
	host, node := b.site.Source, b.site.Targets[0]
	atHost, atNode := b.agents[host], b.agents[node]
	b.ok(host, "disk share GROUP a --initiator "+homeInitiator)
	b.ok(node, "disk share GROUP a --initiator "+siteInitiator)
	home := b.fresh(host, homeInitiator)

	atNode.locked(func() { atNode.refusal = "the module nbd is missing" })
	b.refused(node, "failover planned GROUP --yes", "the module nbd is missing")
	b.shows(host, home.Target, 0)
	atNode.locked(func() { atNode.refusal = "" })

	const failure = "an iSCSI share does not work"
	atNode.fail("the port is in use")
	b.refused(node, "failover planned GROUP --yes", failure)
	b.refused(node, "failover change GROUP --at latest", failure)
	atNode.fail("")
	away := b.fresh(node, siteInitiator)
	b.shows(node, away.Target, 0)
	b.ok(node, "export list GROUP", away.Target)
	b.ok(node, "failover commit GROUP")

	// Scripts get the host's share, even if the site has none.
	b.ok(node, "disk unshare GROUP a")
	seen := b.putPlan(node, scripts)
	atHost.fail("the port is in use")
	b.refused(node, "plan run p --kind planned --direction failback", "exit status 1")
	if _, err := os.Stat(seen); !errors.Is(err, fs.ErrNotExist) {
		t.Fatalf("the script has run without the share: %v", err)
	}
	atHost.fail("")
	home = b.fresh(host, homeInitiator)
	b.ok(node, "plan resume p/1")
	if got, err := os.ReadFile(seen); !strings.HasSuffix(string(got), "\t"+home.Target+"\n") {
		t.Fatalf("the script got %q for %v: %v", got, home, err)
	}

	atHost.fail("the port is in use")
	b.refused(node, "rollback GROUP --at latest --yes", failure)
}

func TestShareSettings(t *testing.T) {
	scripts := t.TempDir()
	b := newStandInBed(t, site.Options{Targets: 1, Scripts: scripts})
	host, node := b.site.Source, b.site.Targets[0]
	for n, a := range b.agents {
		a.locked(func() {
			if a.calls > 0 {
				t.Errorf("%s has called the agent without having a share", n.Name)
			}
		})
	}
	const secret, share = "a-secret-of-16ch", "disk share GROUP a --initiator "
	file, short := filepath.Join(b.dir, "secret"), filepath.Join(b.dir, "short")
	b.must(errors.Join(os.WriteFile(file, []byte(secret+"\n"), 0o600), os.WriteFile(short, []byte("short\n"), 0o600)))
	taken, err := net.Listen("tcp", "127.0.0.1:0")
	b.must(err)
	defer taken.Close()
	for _, n := range b.site.Nodes() {
		b.refused(n, share+homeInitiator+" --portal "+taken.Addr().String(), "address already in use")
		b.refused(n, share+"server1", "iqn.1991-05.com.microsoft:server1")
		b.refused(n, share+homeInitiator+" --secret-file "+short, "12 to 16")
		b.refused(n, share+homeInitiator+" --portal example", "cannot use the portal")
		b.refused(n, share+homeInitiator+" --portal nosuch=127.0.0.1", "node")
		b.refused(n, "disk share GROUP c --initiator "+homeInitiator, "no such disk")
		b.refused(n, "disk unshare GROUP a", "no such share")
		b.ok(n, "disk unshare GROUP a --if-needed --json", `"changed":false`)
		a := b.agents[n]
		a.locked(func() { a.refusal = "the module iscsi_target_mod is missing" })
		b.refused(n, share+homeInitiator, "iscsi_target_mod")
		a.locked(func() { a.refusal = "" })
	}
	b.refused(host, share+homeInitiator+" --test", "run the command on a node")

	// A disk must not get a second writer.
	_, g, err := b.site.Status(b.ctx, host)
	b.must(err)
	client, err := nbdclient.Dial(b.ctx, nbdclient.Options{Socket: g.Disks[0].Socket, Export: "a"})
	b.must(err)
	b.must(client.ReadAt(make([]byte, 512), 0))
	b.refused(host, share+homeInitiator, "it has NBD clients")
	b.must(client.Close())

	// A share that does not work is not stored, because its secret would never have been shown.
	atHost := b.agents[host]
	atHost.fail("the port is in use")
	b.refused(host, share+homeInitiator, "the port is in use")
	atHost.fail("")
	out := b.ok(host, share+strings.ToUpper(homeInitiator)+" --json", `"changed":true`)
	generated := string(b.shared(host, homeInitiator).Initiators[0].Secret)
	if portal := b.shared(host, homeInitiator).Portal; !portal.Addr().IsLoopback() {
		t.Errorf("the share listens on %s, which the host does not advertise", portal)
	}
	if len(generated) != 16 || !strings.Contains(out, generated) || strings.Contains(b.ok(host, share+homeInitiator+" --json", `"changed":false`), generated) {
		t.Fatalf("the secret %q must be shown exactly once, but the first answer was\n%s", generated, out)
	}
	b.ok(host, share+homeInitiator+" --write-through --portal 127.0.0.1:3261", "-TargetPortalAddress '127.0.0.1' -TargetPortalPortNumber 3261")
	home := b.shared(host, homeInitiator)
	if !home.WriteThrough || home.Portal.String() != "127.0.0.1:3261" || string(home.Initiators[0].Secret) != generated {
		t.Fatalf("the agent has %v, or another secret", home)
	}

	// The hint of share-not-at-site works.
	b.reports(node, "share-not-at-site", true)
	b.ok(node, share+testInitiator+" --write-through --portal "+node.Name+"=127.0.0.1:3263")
	b.ok(node, share+siteInitiator+" --json --secret-file "+file, `"changed":true`, `"state":"stored"`,
		"no longer apply: --initiator "+testInitiator+" --portal "+node.Name+"=127.0.0.1:3263 --write-through")
	b.ok(node, share+siteInitiator+" --json --secret-file "+file, `"changed":false`)
	b.reports(host, "share-not-at-site", false)
	siteFile := filepath.Join(b.dir, "site.yaml")
	exported := b.ok(node, "site export", siteInitiator)
	b.must(os.WriteFile(siteFile, []byte(regexp.MustCompile(`secrets/share\S+`).ReplaceAllLiteralString(exported, file)), 0o600))
	b.ok(node, "site apply --json --prune "+siteFile, `"changed":false`)
	b.ok(node, "disk unshare GROUP a")
	b.ok(node, "site apply "+siteFile, "applied: add share of")
	b.ok(node, share+siteInitiator+" --json --secret-file "+file, `"changed":false`)
	atHost.fail("the port is in use")
	b.reports(host, "share-failed", true)
	atHost.fail("")

	size := home.Size + 1<<20
	b.must(os.Truncate(b.site.Disks[0].Path, int64(size)))
	b.shows(host, home.Target, 0)
	b.ok(host, "disk grow GROUP a --json", `"clients":0`)
	b.until(func() bool { return b.shared(host, homeInitiator).Size == size })
	b.shows(host, home.Target, 0)
	b.refused(host, "disk remove GROUP a", "redoubt disk unshare")

	// A test is not shared with production's initiators. A plan's script gets the target.
	if out := b.ok(node, "failover test GROUP"); strings.Contains(out, "iSCSI") || len(b.agents[node].shares()) > 0 {
		t.Fatalf("a test without initiators was shared:\n%s", out)
	}
	b.ok(node, "failover cleanup GROUP")
	b.refused(node, share+testInitiator+" --test --portal 0.0.0.0", "has the portal "+b.site.Loopback+":3260")
	b.ok(node, share+testInitiator+" --test --no-chap --portal "+node.Name+"=127.0.0.1:3262")
	seen := b.putPlan(node, scripts)
	b.ok(node, "plan test p")
	test := b.agents[node].shares()[0]
	if got, err := os.ReadFile(seen); string(got) != groupName+"\ta\t127.0.0.1:3262\t"+test.Target+"\n" || !test.NoCHAP {
		t.Fatalf("the script got %q for %v: %v", got, test, err)
	}

	b.login(host, home, true)
	b.login(node, test, true)
	b.shows(host, home.Target, 1)
	b.until(func() bool { return strings.Contains(b.ok(node, "export list"), "(logged in)") })

	// Nothing cuts off an initiator unasked, even if the agent cannot tell whether it is still there.
	const same = " --write-through --portal 127.0.0.1:3261"
	b.refused(host, share+siteInitiator+same, "no longer admit it")
	b.refused(host, share+homeInitiator+" --write-through", "change the portal")
	b.refused(host, share+homeInitiator+" --portal 127.0.0.1:3261", "change --write-through")
	b.refused(host, share+homeInitiator+same+" --secret-file "+file, "change the secret")
	b.refused(node, share+siteInitiator+" --test", "no longer admit it")
	b.refused(host, share+homeInitiator+same+" --initiator "+siteInitiator, "nbd.shared=true")
	b.refused(node, share+siteInitiator+" --initiator "+homeInitiator, "nbd.shared=true")
	b.refused(host, "group remove GROUP --force", "configuration file")
	b.shows(host, home.Target, 1)
	atHost.locked(func() { atHost.down = true })
	b.refused(host, "disk unshare GROUP a", homeInitiator)
	atHost.locked(func() { atHost.down = false })
	b.refused(node, "disk unshare GROUP a --test", testInitiator)
	b.ok(node, "disk unshare GROUP a --test --force --json", `"changed":true`)

	// The host's private file is the only one that has a secret.
	shown := b.ok(node, "events --json") + b.ok(node, "status --json") + b.ok(host, "status --json")
	for _, n := range b.site.Nodes() {
		bundle := filepath.Join(b.dir, n.Name+".tar.gz")
		b.ok(n, "doctor --local --bundle "+bundle+" --config "+n.Config()+" --log "+n.LogPath())
		text, err := exec.Command("gzip", "-dc", bundle).Output()
		b.must(err)
		shown += string(text)
	}
	if !strings.Contains(shown, "ShareDisk") || strings.Contains(shown, secret) || strings.Contains(shown, generated) {
		t.Error("the events lack the shares, or a secret is in the events, a status or a support archive")
	}
	for _, n := range b.site.Nodes() {
		b.must(filepath.WalkDir(n.Dir, func(path string, e fs.DirEntry, err error) error {
			if err != nil {
				return nil // The daemon has deleted it.
			}
			if info, err := e.Info(); err == nil && info.Mode().IsRegular() && info.Size() < 4<<20 {
				text, _ := os.ReadFile(path)
				if strings.Contains(string(text), secret) || strings.Contains(string(text), generated) || e.Name() == "shares" && info.Mode().Perm() != 0o600 {
					t.Errorf("%s reveals a secret", path)
				}
			}
			return nil
		}))
	}
	b.ok(host, "disk unshare GROUP a --force --json", `"changed":true`)
	if left := atHost.shares(); len(left) > 0 {
		t.Fatalf("the agent still has %v", left)
	}
}
