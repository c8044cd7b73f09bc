package simulator

import (
	"context"
	"slices"
	"strings"
	"time"

	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/site/states"
	"github.com/redoubt-dr/redoubt/internal/testkit/oracle"
)

const (
	// A client may have to wait for faultLimit while a node is impaired, and for deathLimit once it is dead.
	faultLimit = 30 * time.Second
	deathLimit = 15 * time.Second

	writeInterval = 500 * time.Millisecond
	// soundLimit is how long a site gets to recover from earlier faults.
	soundLimit = 40 * time.Second
	// maxElections limits the attempts to give the leadership to the wanted node.
	maxElections = 100
)

// roles maps serving, standby, third and leader to nodes.
type roles map[string]*host

// impair gives one node of a sound site a partial failure while a client writes and flushes, and
// then repairs the node. It fails if the client loses a flushed write or has to wait too long.
// docs/internals/testing.md describes the arguments.
//
// It leaves "survived" as the last output, unless it did nothing because the site was not sound.
// "and was replaced" follows if a node that did not die is neither serving nor the standby in the end.
func (s *site) impair(role, rank, fault, death string) {
	s.lastOutput = ""
	s.detachConnected()
	nodes := s.arrangeRoles(role, rank)
	if nodes == nil {
		return
	}
	client := steadyClient{site: s, bulk: fault == "full"}
	if !client.write() {
		return
	}
	h := nodes[role]
	s.logf("impairing %s: serving %s, standby %s, leader %s", h.name, nodes["serving"].name, nodes["standby"].name, nodes["leader"].name)
	s.injectFault(h, nodes, fault)
	outcome := "survived"
	if death == "never" {
		client.run(faultLimit, time.Time{})
		if now := s.servingNode(); now != nil && now != h && now.group.GetProduction().GetStandby() != h.name {
			outcome += " and was replaced"
		}
		s.repairDisk()
	} else {
		// A crash takes simulated time, so until the client is done, the node only loses its network and its disk.
		port := h.process.port
		dies := time.AfterFunc(duration(death), func() {
			s.logf("%s dies", h.name)
			port.Close()
			s.hangDisk(h)
		})
		client.run(duration(death)+takeoverLimit, time.Now().Add(duration(death)))
		dies.Stop() // A failback ends the client early, and nothing would repair a disk that hangs after the crash.
		s.crash(h)
	}
	s.net.Heal()
	s.makeRoom(h)
	time.Sleep(6 * time.Second) // A daemon that has had a fatal error finishes its shutdown.
	s.start(h)
	s.lastOutput = outcome
}

func (s *site) injectFault(h *host, nodes roles, fault string) {
	switch kind, arg, _ := strings.Cut(fault, ":"); kind {
	case "cut":
		s.net.Cut(h.name, nodes[arg].name)
	case "drop-to":
		s.net.Drop(h.name, nodes[arg].name)
	case "drop-from":
		s.net.Drop(nodes[arg].name, h.name)
	case "slow":
		s.slowDisk(h, duration(arg))
	case "hung":
		s.hangDisk(h)
	case "full":
		s.fill(h.path("data"))
	default:
		panic("unknown fault: " + fault)
	}
}

// arrangeRoles ends the faults of the nodes, and restarts the leader or moves production until the node
// in the role has the rank: leader, follower or any. It returns nil if the site does not become sound.
func (s *site) arrangeRoles(role, rank string) roles {
	if s.nodesDamaged() || s.size < 3 || s.servingNode() == nil {
		return nil
	}
	s.interruption = nil
	s.net.Heal()
	s.each("secondary", s.makeRoom)
	for attempt := range maxElections {
		nodes := s.awaitSoundSite()
		s.checkProduction() // The model must see each epoch.
		if nodes == nil || rank == "any" || (rank == "leader") == (nodes[role] == nodes["leader"]) {
			return nodes
		}
		if attempt%2 == 0 {
			s.stop(nodes["leader"])
		} else { // Restarts alone tend to make the same node both leader and standby.
			s.redoubt(nodes["leader"], "failover", "move", group, "--to", pick(s, s.named("secondary")).name)
		}
	}
	return nil
}

// nodesDamaged reports whether a mishap has changed the files of a node.
func (s *site) nodesDamaged() bool {
	return s.victim != nil || s.bitsFlipped || s.model.secondaryRestored || s.model.corruptProduction
}

func (s *site) awaitSoundSite() roles {
	// The nodes need a moment to report an earlier fault, so one good status is not enough.
	const wanted = 3
	for end, good := time.Now().Add(soundLimit), 0; time.Now().Before(end); time.Sleep(time.Second) {
		s.each("secondary", s.start)
		if nodes := s.soundRoles(); nodes == nil {
			good = 0
		} else if good++; good == wanted {
			return nodes
		}
	}
	s.logf("the site is not sound:\n%s", s.describe())
	return nil
}

// soundRoles returns nil unless production has a standby, all nodes work, and all data is redundant.
func (s *site) soundRoles() roles {
	serving := s.servingNode()
	if serving == nil || !slices.Contains(strings.Fields(atSecondary), serving.group.GetState()) {
		return nil
	}
	nodes := roles{"serving": serving}
	for _, n := range s.members(serving) {
		h := s.host(n.GetId())
		if h == nil || h.group == nil || !strings.EqualFold(n.GetState(), states.NodeActive) {
			return nil
		}
		if r := h.group.GetRedundancy(); r.GetDegradedSegments()+r.GetBareSegments()+r.GetLostSegments() > 0 {
			return nil
		}
		if n.GetLeader() {
			nodes["leader"] = h
		}
		if h.name == serving.group.GetProduction().GetStandby() {
			nodes["standby"] = h
		} else if h != serving {
			nodes["third"] = h
		}
	}
	if nodes["leader"] == nil || nodes["standby"] == nil || nodes["third"] == nil {
		return nil
	}
	return nodes
}

// steadyClient writes to one place after another, and follows production from node to node. It repeats
// each write until that is acknowledged, so a request that it has given up may still be carried out.
type steadyClient struct {
	site *site
	bulk bool // it also writes zeros, to use up the space that the files have reserved

	node    *host
	epoch   uint64
	disk    *adminv1.Disk
	place   uint64
	pending write // has failed; the model knows of it
}

// run writes for at least the given time, and ends with an acknowledged write. death is when the
// impaired node dies, or zero.
func (c *steadyClient) run(length time.Duration, death time.Time) {
	s, end := c.site, time.Now().Add(length)
	var longest time.Duration
	for since := time.Now(); since.Before(end); {
		acknowledged := c.write()
		if !acknowledged && c.failedBack() {
			return
		}
		waited := time.Since(since)
		late := waited > faultLimit
		if !death.IsZero() && time.Now().After(death) {
			late = min(waited, time.Since(death)) > deathLimit
		}
		if late {
			fail("production stopped", "only one node has failed, but a flush has waited for %v\n%s", waited, s.describe())
		}
		if time.Sleep(writeInterval); acknowledged {
			longest, since = max(longest, waited), time.Now()
		}
	}
	s.logf("the longest wait for a flush was %v", longest)
	// The failed node must not be needed for any block.
	if h := s.servingNode(); !death.IsZero() && (h == nil || !s.checkServed(h)) {
		fail("unreadable production", "only one node has failed, but the disks cannot be read\n%s", s.describe())
	}
}

// failedBack reports whether a host serves the disks in a later epoch than the client knows. The job
// of an earlier failback command can finish at any time. The host must have every flushed write.
func (c *steadyClient) failedBack() bool {
	return slices.ContainsFunc(c.site.named("primary"), func(h *host) bool {
		return c.site.refresh(h).GetHead().GetEpoch() > c.epoch && c.site.checkServed(h)
	})
}

// newNode returns the node that serves production, if that is in a later epoch than the client knows.
func (c *steadyClient) newNode() *host {
	if h := c.site.servingNode(); h != nil && h.group.Head.GetEpoch() > c.epoch {
		return h
	}
	return nil
}

// request calls use with a new connection. It hangs up when production has moved, or after faultLimit.
func (c *steadyClient) request(use func(*oracle.Client) error) error {
	ctx, cancel := context.WithTimeout(context.Background(), faultLimit+writeInterval)
	defer cancel()
	result := make(chan error)
	go func() { result <- c.site.withDiskUntil(ctx, c.node, c.disk, use) }()
	for {
		select {
		case err := <-result:
			return err
		case <-time.After(writeInterval):
			if c.newNode() != nil {
				cancel()
			}
		}
	}
}

// write makes one attempt. It first checks the content of the disks if they have changed their node.
func (c *steadyClient) write() (acknowledged bool) {
	s := c.site
	if h := c.newNode(); h != nil {
		if !s.checkServed(h) {
			return false
		}
		c.node, c.epoch, c.disk = h, h.group.Head.GetEpoch(), h.group.Disks[0]
	}
	if c.node == nil {
		return false
	}
	w := write{stamp: c.pending.stamp, disk: c.disk.GetName(), off: c.place * placeSize % c.disk.GetSize(), host: c.node, epoch: c.epoch}
	if w.stamp == zeros {
		w.stamp = s.model.newStamp()
	}
	err := c.request(func(client *oracle.Client) error {
		for i := 0; c.bulk && i < mib/placeSize; i++ {
			if err := client.Write(make([]byte, placeSize-blockSize), w.off+blockSize, false); err != nil {
				return err
			}
		}
		if err := client.Write(w.stamp.block(), w.off, false); err != nil {
			return err
		}
		return client.Flush()
	})
	s.logf("write at %s: place %d, stamp %d, error %v", c.node.name, w.off/placeSize, w.stamp, err)
	if err == nil || w != c.pending {
		s.model.wrote(s.model.current(c.node.name), w, err == nil)
	}
	if c.pending = w; err == nil {
		c.pending, c.place = write{}, c.place+1
	}
	return err == nil
}
