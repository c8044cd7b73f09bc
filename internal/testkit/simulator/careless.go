package simulator

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/site/calls"
)

// The careless operator runs any command in any state, while clients are connected and replication is
// behind. It never accepts a loss, so the model excuses none: Redoubt must keep the data or refuse.
// The verdicts come from the model and the clients, and never from the consequences that a daemon reports.

// anyCommand stands in a move for the commands that drawCommands returns.
const anyCommand = "ANYCOMMAND"

// Parts of the careless operator's moves.
const (
	dirtyClient = "client a attach SOCKET DISK; client a cache|cache|write PLACE; "
	slowLink    = "redoubt s1 group set g link.limit=32KiB; noise; noise; write DISK PLACE; "
	paused      = "careless ANY group pause g; write DISK PLACE; "
	firstMark   = "careless s1 bookmark g deploy; wait 2s; "
)

var carelessMoves = []move{
	{14, "", anyCommand},
	{6, "", anyCommand + "; recover"},
	{14, "", dirtyClient + anyCommand},
	{4, "Protected", slowLink + anyCommand},
	{4, "Protected ReverseReplicating", paused + anyCommand},
	{3, "Protected", slowLink + dirtyClient + anyCommand},
	{6, "", "client a|b sync|detach"},
	{6, "Paused", "careless ANY group resume g"},
	{10, "Unprotected", "careless ANY group protect g"},
	{4, "", dirtyClient + "client a sync; client b attach SOCKET2 DISK; client b write PLACE2; client b sync; client a write PLACE; client b detach"},
	{3, "Protected", dirtyClient + "redoubt NODE failover unplanned|planned g; wait 3s; write DISK PLACE2; recover; client a write PLACE"},
	{2, "Protected", "write DISK PLACE; " + dirtyClient + "redoubt NODE rollback g --at POINT; client a write PLACE"},
	{3, atSecondary, dirtyClient + "careless NODE failover move|cancel g"},
	{3, "ReverseReplicating", dirtyClient + "careless NODE failback g"},
	{2, "Protected", "add-disk logs; wait 2s; client a attach s1 logs; client a cache PLACE; careless s1 disk remove g logs"},
	{3, "Protected", slowLink + "crash s1; careless NODE failover unplanned g; start s1; wait 5s; " + anyCommand},
	{2, atSecondary, "write DISK PLACE; careless ANY branch remove g BRANCH; recover"},
	{3, "Protected", firstMark + slowLink + "careless s1 bookmark g deploy; write DISK PLACE2; careless NODE rollback g --at bookmark:deploy"},
	{2, "Protected", firstMark + paused + "careless s1 bookmark g deploy; careless NODE failover unplanned g --at bookmark:deploy"},
	{1, "", "careless s1 disk grow g DISK --zero"},
}

// consentFlags accept a loss.
var consentFlags = []string{"--yes", "--force", "--unproven", "--allow-unreadable", "--accept-loss", "--accept-damage"}

// commandsOf returns the commands of a move as the careless operator runs them, without its faults.
func commandsOf(m move) (steps []string) {
	for _, step := range ParseSteps(m.text) {
		words := strings.Fields(step)
		if words[0] == "redoubt" || words[0] == "careless" {
			words = slices.DeleteFunc(words, func(word string) bool { return slices.Contains(consentFlags, word) })
			steps = append(steps, "careless "+strings.Join(words[1:], " "))
		}
	}
	return steps
}

// waysToRun returns the texts that end with a command. They come from the moves of all themes, which
// supply the arguments and the commands that prepare for it.
func waysToRun(command string) (texts []string) {
	for _, t := range themes {
		for _, m := range t.moves {
			steps := commandsOf(m)
			for i, step := range steps {
				if words := strings.Fields(step); runs(words, command) {
					copy(words[2:], strings.Fields(command))
					texts = append(texts, strings.Join(append(steps[:i:i], strings.Join(words, " ")), "; "))
				}
			}
		}
	}
	slices.Sort(texts)
	return slices.Compact(texts)
}

// runs reports whether a step, which is "careless HOST COMMAND...", can be drawn as the command.
func runs(words []string, command string) bool {
	want := strings.Fields(command)
	isChoice := func(choices, word string) bool { return slices.Contains(strings.Split(choices, "|"), word) }
	return len(words) >= 2+len(want) && slices.EqualFunc(words[2:2+len(want)], want, isChoice)
}

// drawCommands draws a call from the table of package calls, and returns steps that make it. It prefers
// the calls that can destroy something.
func (s *site) drawCommands() string {
	const preference = 6
	weights := map[string]int{}
	for _, call := range calls.All() {
		switch {
		case call.Command == "":
		case call.Loss == calls.Assessed, call.Loss == calls.KeepsReplaced:
			weights[call.Command] = preference
		default:
			weights[call.Command] = max(weights[call.Command], 1)
		}
	}
	var urn []string
	for _, command := range slices.Sorted(maps.Keys(weights)) {
		urn = append(urn, slices.Repeat([]string{command}, weights[command])...)
	}
	for {
		if ways := waysToRun(pick(s, urn)); len(ways) > 0 {
			return pick(s, ways)
		}
	}
}

// drawSocket returns a host on whose socket a client may reach production.
func (s *site) drawSocket() string {
	if writers := s.writers(); len(writers) == 0 || pick(s, writers) == s.source() {
		return sourceName
	}
	return pick(s, []string{s.drawWriter(), s.drawNode()})
}

// changesRetention are the commands after which retention may remove points and branches.
var changesRetention = []string{"retention set", "policy put", "policy accept", "policy remove", "host label"}

// operateCarelessly runs a command without accepting any loss, and checks what a success has done.
func (s *site) operateCarelessly(hostName string, args []string) {
	h, line := s.host(hostName), strings.Join(args, " ")
	if h == nil {
		return
	}
	calm := s.interruption == nil && s.inContact() && s.productionSettled()
	var dirty []*diskClient
	for _, c := range s.clients {
		if calm && c.host.role == s.writers()[0].role && c.dirty() && c.connected() {
			dirty = append(dirty, c)
		}
	}
	_, mark, _ := strings.Cut(line, "--at bookmark:")
	newest := s.newestBookmark(mark)

	s.model.displaced = s.model.displaced || containsAny(line, destructive)
	ok := s.run(h, acceptsNothing, args)
	if containsAny(line, changesRetention) && (ok || !calm) || s.deletionWaits() {
		s.model.forgive()
	}
	if !ok {
		fmt.Println(countPrefix + "careless commands that failed or were refused")
		return
	}
	fmt.Println(countPrefix + "careless commands that succeeded")
	if calm && newest != nil && (args[0] == "rollback" || movesProduction.MatchString(line)) {
		s.checkOpenedBookmark(line, newest)
	}
	s.checkNotCutOff(line, dirty)
}

// productionSettled reports whether no earlier command is still at work, and no former writer has yet to hear of one.
func (s *site) productionSettled() bool {
	hasJob := func(h *host) bool { return h.group.GetJob() != nil }
	return len(s.writers()) == 1 && !slices.ContainsFunc(s.named("secondary"), hasJob)
}

// deletionWaits reports whether the site holds a request back. The operator could undo it, so it needs no consent.
func (s *site) deletionWaits() bool {
	node := s.answeringNode()
	if node == nil {
		return false
	}
	list, _ := ask(s, node, (*admin.Client).ListRequests, &adminv1.ListRequestsRequest{}) // no answer is no request
	return len(list.GetRequests()) > 0
}

// contactTime is how long the daemons may need to find each other after a partition or a restart.
const contactTime = 15 * time.Second

// noteTrouble records the time if a daemon is off or cut off.
func (s *site) noteTrouble() {
	hosts := s.named("all")
	for _, a := range hosts {
		if !a.running() || slices.ContainsFunc(hosts, func(b *host) bool { return s.net.IsCut(a.name, b.name) }) {
			s.lastTrouble = time.Now()
		}
	}
}

// inContact reports whether each daemon can ask every other one. Otherwise a command cannot know of all
// clients and bookmarks, and a client can lose its disk without any command.
func (s *site) inContact() bool {
	s.noteTrouble()
	return time.Since(s.lastTrouble) > contactTime && s.host(cloneName) == nil
}

// checkNotCutOff follows a command that has exited with 0. The clients that had unflushed data before it
// must be able to store that data.
func (s *site) checkNotCutOff(line string, dirty []*diskClient) {
	if len(dirty) > 0 {
		time.Sleep(2 * time.Second) // A job may act after its command has returned.
	}
	for _, c := range dirty {
		if c.excuses != s.model.excuses {
			continue
		}
		fmt.Println(countPrefix + "careless commands that succeeded beside a client with unflushed data")
		err := s.reconnecting(c, func() error { return s.writeBack(c) })
		if err != nil && !errors.Is(err, errNoAnswer) && s.inContact() {
			fail("client cut off", "redoubt %s exited with 0, but client %s at %s cannot store its unflushed data on %s: %v", line, c.name, c.host.name, c.disk.GetName(), err)
		}
	}
}

// newestBookmark returns the contents that bookmark:NAME may have. It returns nil unless the host that
// confirmed the newest bookmark of that name still has production, and can be asked.
func (s *site) newestBookmark(name string) []content {
	mark, writers := s.model.newestMarks[name], s.writers()
	if len(writers) != 1 || !s.inContact() {
		return nil
	}
	if mark.history != s.model.current(writers[0].name) || mark.excuses != s.model.excuses {
		return nil
	}
	return mark.contents
}

// checkNewestBookmark reads a bookmark by its name. That may fail, but must not give an older one.
func (s *site) checkNewestBookmark(node *host, name string) {
	newest := s.newestBookmark(name)
	if newest == nil {
		return
	}
	if got, err := s.readPoint(node, "bookmark:"+name, ""); err == nil && !got.matchesAny(newest, s.model.doubt) {
		fail("old bookmark", "bookmark:%s at %s has %v\nbut the newest bookmark of that name has %v", name, node.name, got, newest[0])
	}
}

// checkOpenedBookmark follows a command that has made a bookmark production.
func (s *site) checkOpenedBookmark(line string, newest []content) {
	s.checkProduction()
	if h := s.model.histories[len(s.model.histories)-1]; !h.last().content.matchesAny(newest, s.model.doubt) {
		fail("old bookmark", "after redoubt %s, %s serves %v\nbut the newest bookmark of that name has %v", line, h.host, h.last().content, newest[0])
	}
}
