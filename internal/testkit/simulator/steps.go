package simulator

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/internal/site/states"
)

// doAll takes the steps in text.
func (s *site) doAll(text string) {
	for _, step := range ParseSteps(text) {
		s.do(strings.Fields(step))
	}
}

// do takes one step, given as words. A step that makes no sense at this moment does nothing, so
// that any part of a list of steps is a list of steps.
//
// HOSTS is the name of a host, or one of primary, secondary and all.
func (s *site) do(words []string) {
	switch verb, args := words[0], words[1:]; verb {

	// What clients and operators do.
	case "write", "trim", "zero": // DISK PLACE...
		for _, place := range args[1:] {
			s.write(verb, args[0], number(place))
		}
	case "sectors": // write|trim|zero DISK PLACE FIRST COUNT
		s.writeSectors(args[0], args[1], number(args[2]), number(args[3]), number(args[4]))
	case "rewrite-sector": // DISK PLACE
		s.rewriteSector(args[0], number(args[1]))
	case "burst": // MIB
		s.burst(number(args[0]))
	case "redoubt": // HOST ARGUMENTS...
		s.operate(args[0], args[1:])
	case "careless": // HOST ARGUMENTS...: the command accepts no loss
		s.operateCarelessly(args[0], args[1:])
	case "call": // HOST METHOD REQUEST...: the lone operator calls over the network
		s.callAs("alice", s.host(args[0]), args[1], strings.Join(args[2:], " "))
	case "allow-remote-protect":
		s.allowRemoteProtect()
	case "lock": // PERIOD: on a site with approvers
		s.lockRetention(args[0])
	case "outwait-requests":
		s.outwaitRequests()
	case "client": // NAME STEP...: see clientStep
		s.clientStep(args[0], args[1], args[2:])
	case "redoubt-later": // DURATION HOST ARGUMENTS...: for fixed lists of steps; it runs during other steps
		s.redoubtLater(duration(args[0]), s.host(args[1]), args[2:])
	case "expect": // TEXT...: a check of the last command's output, for fixed lists of steps
		if text := strings.Join(args, " "); !strings.Contains(s.lastOutput, text) {
			fail("wrong output", "%q is not in:\n%s", text, s.lastOutput)
		}
	case "expect-no": // TEXT...
		if text := strings.Join(args, " "); strings.Contains(s.lastOutput, text) {
			fail("wrong output", "%q is in:\n%s", text, s.lastOutput)
		}
	case "remove-branch": // NODE: for fixed lists of steps
		s.operate(args[0], []string{"branch", "remove", group, s.drawBranch()})
	case "add-disk": // DISK
		s.addDisk(args[0])
	case "grow-disk": // DISK empty|written
		s.growDisk(args[0], args[1] == "written")
	case "noise":
		s.writeNoise()
	case "every-position":
		s.checkEveryPosition()
	case "recover-without-branch":
		s.recoverWithoutBranch()
	case "add-node":
		s.addNode()
	case "replace-node": // HOST
		if h := s.host(args[0]); h != nil && s.mayDamage(h) {
			s.replaceNode(h)
		}
	case "go-alone": // HOST
		s.each(args[0], s.goAlone)
	case "rotate-keys": // HOST
		s.each(args[0], s.rotateKeys)
	case "rescue":
		s.rescue()
	case "wait": // DURATION
		time.Sleep(duration(args[0]))
	case "health": // see healthStep
		s.healthStep(args[0], args[1:])
	case "verified":
		s.checkAfterVerification()
	case "recover":
		s.recover()
		s.checkEventLog()

	// What happens to hosts and to the network.
	case "start": // HOSTS
		s.each(args[0], s.start)
	case "stop": // HOSTS
		s.stop(s.named(args[0])...)
	case "crash": // HOSTS
		s.crash(s.named(args[0])...)
	case "cut": // HOSTS HOSTS
		s.each(args[0], func(a *host) { s.each(args[1], func(b *host) { s.net.Cut(a.name, b.name) }) })
	case "cut-and-write": // HOST PLACE: for fixed lists of steps; the checks after a cut can outlast a lease
		s.do([]string{"cut", args[0], "all"})
		s.write("write", "data", number(args[1]))
	case "lose-serving-node": // crash|freeze|cut PLACE
		s.loseServingNode(args[0], number(args[1]))
	case "impair": // serving|standby|third leader|follower|any FAULT DURATION|never
		s.impair(args[0], args[1], args[2], args[3])
	case "outage": // DURATION local|skipped|released|unhydrated
		s.outage(duration(args[0]), args[1])
	case "uneven-outage": // DURATION HOST DELAY: for fixed lists of steps; the host returns later, and no check adds to that
		s.do([]string{"cut", "all", "all"})
		time.Sleep(duration(args[0]))
		s.net.Heal()
		s.do([]string{"cut", args[1], "all"})
		time.Sleep(duration(args[2]))
		s.net.Heal()
	case "resend-same-data":
		s.resendSameData()
	case "heal":
		s.net.Heal()
	case "clock": // HOSTS DURATION
		s.each(args[0], func(h *host) { s.setClock(h, duration(args[1])) })
	case "fill": // HOST data|images
		s.each(args[0], func(h *host) { s.fill(h.path(args[1])) })
	case "fill-history": // NODES
		s.fillHistory(s.named(args[0]))
	case "make-room":
		s.each("all", s.makeRoom)
	case "interrupt": // MESSAGES STEP...: the step happens during the next command
		s.interruption = args

	case "vm": // MISHAP ARGUMENTS...: see vmMishap
		if s.vm != nil {
			s.vmMishap(args[0], args[1:])
		}

	// What happens to files.
	case "backup": // HOSTS
		s.backup(s.named(args[0]))
	case "restore": // HOSTS [PATH]
		s.restore(args[0], strings.Join(args[1:], ""))
	case "restore-keeping-branches":
		present := readFolder(s.source().dir)
		s.restore(sourceName, "")
		present.restore(s.source().dir, "data/groups/"+group+"/branches")
	case "swap-with-backup": // HOST PATH: for fixed lists of steps
		h := s.host(args[0])
		s.stop(h)
		present := readFolder(h.dir)
		h.backup.restore(h.dir, args[1])
		h.backup = present
		s.model.restored([]*host{h})
	case "rename": // HOST PATH NEWPATH: for fixed lists of steps
		h := s.host(args[0])
		must(os.Rename(h.path(args[1]), h.path(args[2])))
	case "restore-others": // NODE
		s.each(args[0], s.restoreOthers)
	case "delete-file", "flip-bit", "truncate-file": // HOST PATH
		s.each(args[0], func(h *host) { s.damage(verb, h, args[1]) })
	case "compact":
		s.compact()
	case "damage-history": // pack|segment RANK NODE PART [NODE PART]
		s.damageHistory(args[0] == "pack", number(args[1]), args[2:], false)
	case "write-into-lost-data": // NODE running|restarted
		s.writeIntoLostData(args[0], args[1] == "restarted")
	case "rescue-partial":
		s.rescuePartial()
	case "damage-backlog": // PLACE running|crashed|silent
		s.damageBacklog(number(args[0]), args[1])
	case "restore-half-copy": // NODE
		s.restoreHalfCopy(args[0])
	case "roll-back-under-order": // NODE [unheard-]resync|protect all|images before|after|never
		s.rollBackUnderOrder(args[0], args[1], args[2], args[3])
	case "damage-awaiting-resync": // NODE
		s.damageAwaitingResync(args[0])
	case "damage-in-new-epoch": // NODE PLACE
		s.damageInNewEpoch(args[0], number(args[1]))
	case "damage-record": // PLACE
		s.damageRecord(number(args[0]))
	case "lose-unstored-records": // NODE PLACE
		s.each(args[0], func(h *host) { s.loseUnstoredRecords(h, number(args[1])) })
	case "roll-back-journal": // NODE PLACE
		s.each(args[0], func(h *host) { s.rollBackProductionJournal(h, number(args[1])) })
	case "lose-raft-entries": // NODE corrupt|restored
		s.each(args[0], func(h *host) { s.loseRaftEntries(h, args[1] == "corrupt") })
	case "change-surplus": // NODE
		s.changeSurplus(args[0])
	case "change-late-disk": // NODE STATE
		s.changeLateDisk(args[0], args[1])
	case "drop-over-damage": // PLACE
		s.dropOverDamage(number(args[0]))
	case "leave-copy": // HOST PATH PLACE
		s.each(args[0], func(h *host) { s.leaveCopy(h, args[1], number(args[2])) })
	case "swap-folder": // HOST PATH
		s.each(args[0], func(h *host) { s.swapFolder(h, args[1]) })
	case "change-image": // DISK PLACE
		s.changeImage(args[0], number(args[1]))
	case "corrupt-image": // DISK PLACE
		s.corruptImage(args[0], number(args[1]))
	case "corrupt-production": // DISK PLACE
		s.corruptProduction(args[0], number(args[1]))
	case "restore-data-dir": // [copied]
		s.restoreDataDir(slices.Contains(args, "copied"))
	case "lose-journal":
		s.loseJournal()
	case "replace-image": // DISK
		s.replaceImage(args[0])
	case "lose-image-with-backlog": // PLACE plain|overflowed|restored
		s.loseImageWithBacklog(args[0], args[1])
	case "reinstall": // same|reversed|larger
		s.reinstall(args[0])
	case "reinstall-secondary":
		s.reinstallSecondary()
	case "clone":
		s.clone()
	case "remove-clone":
		s.removeClone()
	default:
		panic("unknown step: " + verb)
	}
}

func (s *site) each(hosts string, do func(*host)) {
	for _, h := range s.named(hosts) {
		do(h)
	}
}

// destructive are the commands by which an operator gives up writes.
var destructive = []string{
	"failover cancel", "job cancel", "plan cancel", "branch remove", "relay remove", "disk remove",
	"group remove", "group forget", "--delete-points", "retention set", "policy put", "repair", "--host",
}

func containsAny(line string, parts []string) bool {
	return slices.ContainsFunc(parts, func(part string) bool { return strings.Contains(line, part) })
}

// operate runs a command as an operator who accepts its consequences. The model excuses lost writes only
// after the commands in destructive: any other must keep them, even with --yes.
func (s *site) operate(hostName string, args []string) (ok bool) {
	h := s.host(hostName)
	if h == nil {
		return false
	}
	if containsAny(strings.Join(args, " "), destructive) {
		s.model.forgive() // also if it fails: the answer may have been lost
	}
	return s.run(h, acceptsLoss, args)
}

// run runs a command, and records in the model what it was asked to do.
func (s *site) run(h *host, yes consent, args []string) (ok bool) {
	line := strings.Join(args, " ")
	var rollbackEpoch uint64
	if node := s.answeringNode(); node != nil && args[0] == "rollback" {
		rollbackEpoch = s.refresh(node).GetEpoch() + 1
		s.model.failovers = append(s.model.failovers, rollbackEpoch) // no status may ever show it
	}
	if slices.Contains(args, "--unproven") {
		if s.model.unproven = true; s.model.needsProof {
			s.model.tampered()
		}
	}
	before, writers := s.model.current(sourceName), s.writers()
	alone := slices.Equal(writers, []*host{s.source()})
	undisturbed := s.interruption == nil
	ok, s.lastOutput = s.redoubtWith(h, yes, args)
	if name, found := strings.CutPrefix(line, "bookmark "+group+" "); found {
		s.model.bookmarked(strings.Fields(name)[0], writers, ok)
	}
	if rollbackEpoch != 0 || ok && args[0] == "rollback" {
		s.noteRollback(rollbackEpoch)
	}
	if ok && undisturbed {
		s.checkMoved(h, args)
	}
	if ok && alone && strings.HasPrefix(line, "failover planned") && !strings.Contains(line, "--no-wait") {
		s.checkLossless(before)
	}
	if ok && undisturbed && args[0] == "rollback" {
		s.checkRolledBack(h, args[len(args)-1])
	}
	if ok && alone && s.vm == nil {
		s.checkReleasedImages(before)
	}
	return ok
}

// addNode starts a node under a new name and lets it join.
func (s *site) addNode() *host {
	var members []string
	for _, h := range s.named("secondary") {
		members = append(members, strconv.Quote(h.name+":7700"))
	}
	asked := s.runningNode()
	if asked == nil {
		return nil
	}
	h := s.addHost(fmt.Sprint("t", len(s.hosts)), pki.RoleTarget, "target: {cache: 16MiB, join: ["+strings.Join(members, ", ")+"]}")
	s.start(h)
	s.redoubt(asked, "node", "add", h.name)
	return h
}

func (s *site) runningNode() *host {
	if i := slices.IndexFunc(s.named("secondary"), (*host).running); i >= 0 {
		return s.named("secondary")[i]
	}
	return nil
}

// replaceNode gives a node up for lost, and has a new one take its place.
func (s *site) replaceNode(old *host) {
	s.stop(old)
	s.model.forgive()
	if s.runningNode() == nil {
		return
	}
	old.retired = true
	s.successors[old.name] = s.addNode().name
	s.redoubt(s.runningNode(), "node", "replace", old.name, s.successors[old.name], "--accept-loss")
}

// goAlone gives all nodes but one up for lost.
func (s *site) goAlone(last *host) {
	// With two nodes the stored points are lost too, so only the source can have the disks.
	// It finds the secondary only through the founders.
	if s.victim != nil || !slices.Equal(s.writers(), []*host{s.source()}) || !strings.Contains(founders, last.name+":") {
		return
	}
	if last.group == nil || states.IsFailedOver(last.group.GetState()) { // the source may just not know of a failover
		return
	}
	s.stop(s.named("secondary")...)
	if ok, _ := s.redoubt(last, "node", "alone", last.path("data"), "--others-are-lost"); !ok {
		return
	}
	s.each("secondary", func(h *host) { h.retired, h.backup = h != last, nil })
	s.victim = &host{} // no other node may be damaged
	s.model.restored([]*host{last})
	s.start(last)
}

const rescuedFile = "rescued.img"

// rescue reads the newest point from the folders of the stopped nodes. It returns nil if the command wrote no file.
func (s *site) rescue(flags ...string) disk {
	nodes := s.named("secondary")
	s.stop(nodes...)
	must(os.RemoveAll(rescuedFile))
	args := append([]string{"rescue", "--key", recoveryKeyFile, "--group", group, "--disk", "data", "--to", rescuedFile}, flags...)
	for _, h := range nodes {
		args = append(args, h.path("data"))
	}
	complete := s.operate(nodes[0].name, args)
	image, err := os.ReadFile(rescuedFile)
	if !complete && errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	must(err)
	got := content{"data": disk{}}
	if got["data"].add(0, image); complete && !got.matchesAny(s.model.seen, s.model.doubt) {
		fail("wrong point", "redoubt rescue wrote %v, which production never had", got)
	}
	return got["data"]
}

// setClock restarts a host with its clock set ahead by skew. A bubble's time has no monotonic
// reading, so a step under a running daemon would also distort the durations that it measures.
func (s *site) setClock(h *host, skew time.Duration) {
	if h.skew == skew {
		return
	}
	h.skew = skew
	if h.running() {
		s.stop(h)
		s.start(h)
	}
}

// endMishaps restores contact and room, and starts all daemons.
func (s *site) endMishaps() {
	s.interruption = nil
	s.net.Heal()
	s.do([]string{"vm", "normal"})
	s.removeClone()
	s.each("all", s.makeRoom)
	s.each("all", s.start)
}

func number(word string) int {
	n, err := strconv.Atoi(word)
	must(err)
	return n
}

func duration(word string) time.Duration {
	d, err := time.ParseDuration(word)
	must(err)
	return d
}
