package simulator

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/redoubt-dr/redoubt"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/site/states"
)

const (
	recoveryTime = 8 * time.Minute
	// operatorPatience is how long the operator looks at an unchanged problem before turning to a
	// remedy that gives something up.
	operatorPatience = 20 * time.Second
)

// recover acts as an operator with the manual: it reads the status, does what the state or a hint
// calls for, and fails unless that leads back to Protected and Normal.
func (s *site) recover() {
	s.endMishaps()
	s.detachConnected()
	s.each("all", func(h *host) {
		s.setClock(h, 0)
		h.restarted = false
	})
	if s.model.siteRestored && s.victim != nil {
		time.Sleep(15 * time.Second) // until the nodes have noticed whether their histories differ
	}
	s.freeSpace()
	began := time.Now()
	problem, since := "", began
	for ; ; time.Sleep(time.Second) {
		s.checkSiteHealth()
		s.checkProduction()
		node := s.answeringNode()
		if node != nil && s.recovered(node) {
			s.checkEveryPosition()
			s.checkLosses(node)
			s.lastTrouble = time.Time{}
			return
		}
		s.replaceDivergedNode()
		if time.Since(began) > recoveryTime {
			s.checkOneWriter()
			fail("no recovery", "the documented commands do not lead back to Protected\n%s", s.describe())
		}
		if now := s.problem(); now != problem {
			problem, since = now, time.Now()
			s.logf("status:\n%s", s.describe())
		}
		if time.Since(since) > operatorPatience {
			s.checkOneWriter()
			s.lastResort(node)
			since = time.Now()
		} else if node != nil {
			s.nextCommand(node)
		}
	}
}

// recoverWithoutBranch gives up the writes that the last failover lost, if any, but not later ones.
func (s *site) recoverWithoutBranch() {
	source := s.source()
	if state := s.refresh(source).GetState(); state == states.Fenced || state == states.Replica {
		s.makeRoom(source)
		must(os.WriteFile(source.path("data", "groups", group, "without-branch"), nil, 0o600))
		s.model.forgive()
	}
	s.recover()
}

// recovered reports whether all is Normal, and a new write reaches the newest point at every node.
func (s *site) recovered(node *host) bool {
	source := s.source()
	if !caughtUp(source.group) || !normal(source.group) || node.group.GetState() != states.Protected || !node.allNormal {
		return false
	}
	if s.vm != nil && s.tenant.Load().leaving.Load() { // the host has yet to hear that a failover was cancelled
		return false
	}
	if !s.write("write", "data", 0) {
		fail("no recovery", "both sites say Normal, but the source takes no write\n%s", s.describe())
	}
	if !s.settle(10*time.Second) || !s.checkServed(source) {
		return false
	}
	for _, h := range s.named("secondary") { // each has its own catalog and index
		if h.group != nil && s.checkPoint(h, "latest", s.model.current(sourceName).now) != nil {
			return false
		}
	}
	return true
}

// problem summarises the status, without the numbers that change all the time.
func (s *site) problem() string {
	var words []string
	for _, h := range s.named("all") {
		words = append(words, h.name, h.group.GetState())
		for _, r := range h.group.GetHealth().GetReasons() {
			words = append(words, r.GetCode())
		}
	}
	return strings.Join(words, " ")
}

// reason returns the health reason with this code, or nil.
func reason(g *adminv1.Group, code string) *adminv1.HealthReason {
	for _, r := range g.GetHealth().GetReasons() {
		if r.GetCode() == code {
			return r
		}
	}
	return nil
}

// hinted reports whether the hint of a health reason contains the text.
func hinted(g *adminv1.Group, text string) bool {
	return slices.ContainsFunc(g.GetHealth().GetReasons(), func(r *adminv1.HealthReason) bool { return strings.Contains(r.GetHint(), text) })
}

// nextCommand runs the command that docs/reference/states.md or a hint gives for the present state.
func (s *site) nextCommand(node *host) {
	g, source := node.group, s.source()
	run := func(h *host, line string) bool { return s.operate(h.name, strings.Fields(line)) }
	either := func(code string) bool { return reason(g, code) != nil || reason(source.group, code) != nil }
	switch state := g.GetState(); {
	case undrainHint.MatchString(s.lastOutput):
		run(node, undrainHint.FindString(s.lastOutput))
	case reason(source.group, "clients-refused") != nil:
		s.stopOldClients()
		run(source, "group resume g --clients")
	case state == states.Unprotected && source.group != nil:
		run(node, "group protect g")
	case state == states.Paused:
		run(node, "group resume g")
	case state == states.ResyncRequired:
		run(node, "resync g")
	case state == states.FailoverCommitPending:
		s.insist(node, "failover commit g")
	case state == states.FailedOver:
		s.insist(node, "reverse g")
	case state == states.ReverseReplicating && strings.Contains(s.describe(), "the production disks cannot be read completely"):
		run(node, "reverse g --allow-unreadable")
	case state == states.ReverseReplicating && g.GetReverse().GetProof().GetProductionDamaged():
		run(node, "failback g --unproven")
	case state == states.ReverseReplicating:
		run(node, "failback g")
	case source.group.GetState() == states.Paused:
		run(source, "group resume g")
	case source.group.GetState() == states.Unprotected:
		run(source, "group protect g")
	case state == states.Protected && (either("differs") || either("journal-damaged")):
		run(node, "resync g")
		time.Sleep(10 * time.Second) // another resync would interrupt the verification that clears the warning
	case either("possible-damage"):
		run(source, "verify g --accept-damage")
	case either("replaced"):
		run(source, "verify g")
	}
}

// insist runs a command, and repeats it with --allow-unreadable if its hint offers that.
func (s *site) insist(h *host, line string) bool {
	const flag = "--allow-unreadable"
	return s.operate(h.name, strings.Fields(line)) || strings.Contains(s.lastOutput, flag) && s.operate(h.name, strings.Fields(line+" "+flag))
}

const corruptJournalHint = "To continue without the journal"

var (
	restartHint = regexp.MustCompile(`restart (or reload )?redoubtd`)
	undrainHint = regexp.MustCompile(`node drain \w+ --cancel`)
	shrunkHint  = regexp.MustCompile(`failed: open disk (\w+): .*it was protected with (\d+) bytes`)
	touchHint   = regexp.MustCompile(`touch (/[^\s,;]+)`)
	hostHint    = regexp.MustCompile(`if s1 \(.*(resync g --host \w+)`) // the source is the refused one, not its clone
	commandHint = regexp.MustCompile(`redoubt (relay remove \S+|disk (?:grow|remove) g \w+|retention (?:confirm|accept-loss) g)`)
)

// lastResort applies the first remedy that fits a problem that does not go away.
func (s *site) lastResort(node *host) {
	source := s.source()
	for _, h := range s.named("all") {
		if !h.running() && s.revive(h) {
			return
		}
	}
	if node != nil && node.group.GetState() == states.FailingOver && s.operate(node.name, []string{"failover", "cancel", group}) {
		return
	}
	if s.reopenProduction(node) || s.restartAsHinted() {
		return
	}
	for old, successor := range s.successors {
		if asked := s.runningNode(); asked != nil && s.isMember(asked, old) && !hinted(asked.group, "unprotect g --delete-points") {
			s.redoubt(asked, "node", "add", successor)
			s.redoubt(asked, "node", "replace", old, successor, "--accept-loss")
			return
		}
	}
	if node != nil && len(s.named("secondary")) < s.size {
		s.addNode()
		return
	}
	if s.resendLostData(node) || s.startOver(node) || s.followHint(node) || s.restoreMissingDisks(node) {
		return
	}
	switch {
	case node == nil && hinted(source.group, "group protect g"): // the secondary was reinstalled
		s.operate(sourceName, []string{"group", "protect", group})
	case node == nil && source.group.GetState() == states.Paused:
		s.operate(sourceName, []string{"group", "resume", group})
	case source.group == nil && node != nil && node.group.GetState() == states.Unprotected:
		s.operate(node.name, []string{"group", "protect", group}) // the host's protect command is refused until then
	case source.group == nil && source.running(): // it was deleted, or the host was reinstalled
		if node != nil { // The sizes must be those that the secondary knows.
			s.groupDisks = node.group.GetDisks()
		}
		s.reinstall("same")
	case node != nil && hinted(source.group, "group remove g --force"):
		s.groupDisks = node.group.GetDisks()
		s.reinstall("same")
	case s.putBack(source):
	case hinted(source.group, "damaged file to recognise its data_dir"): // it was damaged in the backup too
		s.stop(source)
		must(os.RemoveAll(source.path("data", "groups", "@id")))
		s.start(source)
	case hinted(source.group, "move away everything in"):
		s.stop(source)
		must(os.RemoveAll(source.path("data", "groups", group)))
		s.goOnWithoutJournal()
	case s.vm != nil && strings.Contains(source.group.GetError(), "the VM is running"):
		s.vm.Stop()
	case source.group.GetState() == states.Failed && strings.Contains(source.group.GetError(), "open journal"),
		hinted(source.group, "create the file without-journal"), hinted(source.group, corruptJournalHint):
		s.goOnWithoutJournal()
	case node != nil && reason(node.group, "unreadable") != nil && hinted(source.group, "resync g") && s.operate(node.name, []string{"resync", group}):
	case node != nil && len(s.writers()) == 0 && s.insist(node, "failover unplanned g"):
		// The source was fenced by a failover that the restored secondary has forgotten.
	case s.victim != nil && s.host(s.victim.name) != nil:
		s.replaceNode(s.victim)
	}
}

// startOver gives up a history of which segments or epochs are lost, and protects the source's disks again.
func (s *site) startOver(node *host) bool {
	source := s.source().group
	forget := reason(source, "outdated") != nil && hinted(source, "group forget g")
	if node == nil || !forget && (!hinted(node.group, "unprotect g --delete-points") || !writable(source) || s.onlyBitsFlipped()) {
		return false
	}
	s.outwaitLock(node)
	ok := s.operate(node.name, strings.Fields("group unprotect g --delete-points"))
	if strings.Contains(s.lastOutput, "failover cleanup") {
		return s.operate(node.name, []string{"failover", "cleanup", group})
	}
	if strings.Contains(s.lastOutput, "retention confirm") { // A hold is in the way.
		s.operate(node.name, []string{"group", "unprotect", group})
		s.operate(node.name, []string{"retention", "confirm", group})
		ok = s.operate(node.name, strings.Fields("group unprotect g --delete-points"))
	}
	if strings.Contains(s.lastOutput, "request cancel") { // Protecting the group too soon would cancel the deletion.
		time.Sleep(15 * time.Second)
	}
	if ok && forget {
		s.operate(node.name, []string{"group", "forget", group})
		time.Sleep(15 * time.Second) // this may be delayed too
		return s.operate(sourceName, []string{"group", "protect", group})
	}
	return ok
}

// restartAsHinted restarts a daemon whose status asks for that, once for each host.
func (s *site) restartAsHinted() bool {
	for _, h := range s.named("all") {
		if !h.restarted && slices.ContainsFunc(h.group.GetHealth().GetReasons(), asksForRestart) {
			h.restarted = true
			s.stop(h)
			s.start(h)
			return true
		}
	}
	return false
}

func asksForRestart(r *adminv1.HealthReason) bool {
	return restartHint.MatchString(r.GetText() + r.GetHint())
}

// reopenProduction opens the stored point at another node, if the node that has production is lost
// or cannot serve it.
func (s *site) reopenProduction(node *host) bool {
	if node == nil || slices.ContainsFunc(s.named("secondary"), func(h *host) bool { return writable(h.group) }) {
		return false
	}
	name, atSecondary := strings.CutPrefix(node.group.GetWriter(), "target/")
	others := slices.DeleteFunc(s.named("secondary"), func(h *host) bool { return h.name == name })
	if !atSecondary || len(others) == 0 {
		return false
	}
	s.operate(others[0].name, []string{"job", "cancel", group}) // a refusal names the job that is in the way
	s.insist(others[0], "failover commit g")
	return s.insist(others[0], "failover unplanned g")
}

// replaceDivergedNode follows the hint of nodes that have ended because the one that was not restored
// with them became their leader.
func (s *site) replaceDivergedNode() {
	blames := func(h *host) bool {
		return !h.running() && strings.Contains(redoubt.Hint(h.exit), "stop redoubtd on "+s.victim.name+",")
	}
	if s.victim == nil || s.victim.retired || !slices.ContainsFunc(s.named("secondary"), blames) {
		return
	}
	s.stop(s.victim)
	s.victim.retired = true
	s.each("secondary", s.start)
	s.replaceNode(s.victim)
}

// revive deals with a daemon that has ended by itself, and reports whether it did anything.
func (s *site) revive(h *host) bool {
	s.start(h)
	// A node learns only from the others that it is refused, and Raft retries as rarely as every 10 s.
	// Its shutdown can take another 5 s.
	if time.Sleep(20 * time.Second); h.running() {
		return true
	}
	if h == s.victim {
		s.replaceNode(h)
		return true
	}
	return s.putBack(h)
}

// followHint carries out a hint that names a file to create or a complete command.
func (s *site) followHint(node *host) bool {
	for _, h := range []*host{s.source(), node} {
		if h == nil {
			continue
		}
		for _, r := range h.group.GetHealth().GetReasons() {
			if strings.Contains(r.GetHint(), corruptJournalHint) {
				continue // the journal must be moved away first; see lastResort
			}
			if m := touchHint.FindStringSubmatch(r.GetHint()); m != nil && strings.HasPrefix(m[1], s.root+"/") && readFile(m[1]) == nil {
				s.touch(m[1])
				return true
			}
			if m := hostHint.FindStringSubmatch(r.GetHint()); m != nil && node != nil && !caughtUp(s.source().group) && s.operate(node.name, strings.Fields(m[1])) {
				return true
			}
			if m := commandHint.FindStringSubmatch(r.GetHint()); m != nil {
				for _, where := range []string{relayName, h.name, sourceName} {
					if s.operate(where, strings.Fields(m[1])) {
						return true
					}
				}
			}
		}
	}
	return false
}

// touch creates a file by which an operator lets the source go on without something.
func (s *site) touch(path string) {
	s.logf("touch %s", path)
	must(os.MkdirAll(filepath.Dir(path), 0o700))
	must(os.WriteFile(path, nil, 0o600))
	s.model.tampered()
	s.model.restored([]*host{s.source()})
	s.source().restarted = false
}

// goOnWithoutJournal gives up a journal that the source cannot open.
func (s *site) goOnWithoutJournal() {
	source := s.source()
	s.stop(source)
	must(os.RemoveAll(source.path("data", "groups", group, "journal")))
	s.touch(source.path("data", "groups", group, "without-journal"))
	s.start(source)
}

// restoreMissingDisks gives the source the disks that production has and it lacks, and enlarges
// images that are too small.
func (s *site) restoreMissingDisks(node *host) (did bool) {
	source := s.source()
	if node == nil || source.group == nil {
		return false
	}
	if m := shrunkHint.FindStringSubmatch(s.describe()); m != nil {
		s.resize(m[1], int64(number(m[2])))
		return true
	}
	for _, name := range s.disks { // also those that the secondary has never heard of
		if s.diskSize(name) == 0 && !hasDisk(node.group, name) {
			s.newImage(name, mib, 0)
			s.model.tampered()
			did = true
		}
	}
	for _, d := range node.group.GetDisks() {
		name, size := d.GetName(), int64(d.GetSize())
		switch have := s.diskSize(name); {
		case have == 0:
			s.newImage(name, size, 0)
			s.model.tampered()
			did = true
		case have < size:
			s.resize(name, size)
			did = true
		}
		if !hasDisk(source.group, name) {
			did = s.addToGroup(name) || did
		}
	}
	return did
}

func (s *site) isMember(asked *host, name string) bool {
	return slices.ContainsFunc(s.members(asked), func(n *adminv1.ClusterNode) bool {
		return n.GetId() == name && !strings.EqualFold(n.GetState(), states.NodeRemoved)
	})
}
