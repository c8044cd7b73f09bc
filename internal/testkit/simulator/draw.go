package simulator

import (
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
)

// A theme is a family of steps. Each run uses the basic themes and a few of the others, so that
// what it does use happens often and in combination. This is known as swarm testing.
type theme struct {
	name  string
	basic bool
	moves []move
}

// A move is a short sequence of steps. In its text, ";" separates steps, "a|b" is a choice between
// words, and the words of the table placeholders stand for a value that is drawn once per move.
type move struct {
	weight int
	states string // of the group at the secondary, in which the move makes sense; empty means all
	text   string
}

const (
	atPrimary   = "Protected Paused Resyncing ResyncRequired"
	atSecondary = "FailoverCommitPending FailedOver ReverseReplicating"
)

// takeoverTheme is part of every run that stores flushes on a site of three nodes.
var takeoverTheme = theme{"takeovers", true, []move{
	{18, atSecondary, "wait 2s; lose-serving-node crash|freeze|cut PLACE"},
	{16, atSecondary, "impair IMPAIRMENT"},
	{8, atSecondary, "crash s1; impair IMPAIRMENT"},
	{8, "Protected", "crash s1; redoubt NODE failover unplanned g; impair IMPAIRMENT"},
	{6, atSecondary, "redoubt NODE failover move g --to t1|t2|t3"},
	{4, atSecondary, "interrupt COUNT crash t1|t2|t3; redoubt NODE failover move g; wait 1s|10s; start all"},
	{4, atSecondary, "interrupt COUNT cut t1|t2|t3 all; redoubt NODE failover move g; write DISK PLACE; wait 1s|10s; heal"},
	{2, atSecondary, "redoubt NODE policy put node.yaml; wait 2s; write DISK PLACE; redoubt NODE policy put site.yaml"},
}}

var themes = []theme{
	{"clients", true, []move{
		{6, "", "write DISK PLACE PLACE2"},
		{2, "", "trim|zero DISK PLACE"},
		{3, "", "write DISK PLACE; sectors write|write|trim|zero DISK PLACE 0|1|4|7 1|1|2|7"},
		{3, "", "wait 100ms|1s|5s"},
		{3, "Protected", "redoubt s1 bookmark g NAME"},
		{5, "Protected", "add-disk logs"},
		{1, "Protected", "grow-disk DISK empty"},
		{5, "", "start all"},
		{4, atSecondary, "recover"}, // checks for lost writes before a later mishap excuses them
	}},
	{"failover", true, []move{
		{8, atPrimary, "redoubt NODE failover unplanned g"},
		{3, atPrimary, "stop|crash s1; redoubt NODE failover unplanned g"},
		{5, "Protected", "redoubt NODE failover planned g"},
		{25, "FailoverCommitPending", "redoubt NODE failover commit g"},
		{20, "FailedOver", "start s1; redoubt NODE reverse g --wait"},
		{15, "ReverseReplicating", "start s1; redoubt NODE failback g"},
		{6, "ResyncRequired", "redoubt NODE resync g"},
		{4, atSecondary, "redoubt NODE failover move g"},
	}},
	{"careless operator", false, carelessMoves},
	{"other points", false, []move{
		{6, atPrimary + " Unprotected", "redoubt NODE failover unplanned g --at POINT"},
		{5, "", "redoubt NODE rollback g --at POINT"},
		{2, "", "interrupt COUNT crash s1|t1|t2|t3; redoubt NODE rollback g --at POINT; start all"},
		{12, atSecondary + " Paused", "redoubt NODE failover change g --at POINT"},
		{3, atSecondary, "write DISK PLACE; interrupt COUNT crash s1|t1|t2|t3; redoubt NODE failover change g --at POINT; start all"},
		{10, "FailoverCommitPending FailingOver", "redoubt NODE failover cancel g"},
		{3, "Protected", "redoubt NODE failover planned g --no-wait; redoubt NODE job cancel g"},
		{3, "", "redoubt NODE failover test g --at POINT"},
		{2, "", "redoubt NODE failover cleanup g"},
		{2, "", "redoubt NODE branch remove g BRANCH"},
		{3, "FailedOver ReverseReplicating", "recover-without-branch; cut s1 all; write DISK PLACE; redoubt NODE failover unplanned g; recover"},
	}},
	{"lost production", false, []move{
		{12, "FailedOver ReverseReplicating", "cut WRITER all; write DISK PLACE; crash WRITER; heal; wait 10s; redoubt NODE failover unplanned g"},
		{6, "FailedOver ReverseReplicating", "stop WRITER; wait 10s; redoubt NODE failover unplanned g"},
	}},
	{"pause and protect", false, []move{
		{4, "Protected ReverseReplicating", "redoubt ANY group pause g"},
		{10, "Paused", "redoubt ANY group resume g"},
		{8, atPrimary, "redoubt ANY group unprotect g"},
		{20, "Unprotected", "redoubt ANY group protect g"},
		{15, "Unprotected", "stop s1; redoubt NODE group protect g"},
		{8, "Unprotected", "write DISK PLACE; redoubt NODE failover unplanned g"},
		{3, "Unprotected", "redoubt NODE group unprotect g --delete-points"},
		{2, "Unprotected", "redoubt NODE group forget g"},
		{1, "Unprotected", "redoubt s1 group remove g"},
	}},
	{"comparisons", false, []move{
		{5, "", "redoubt ANY verify g"},
		{2, "", "redoubt NODE verify g --at POINT"},
		{6, "Protected Resyncing", "redoubt NODE resync g"},
		{4, "Protected", "cut s1 all; redoubt NODE resync g"},
		{2, "Protected", "redoubt s1 group set g verify.rate=1MiB; cut s1 all; write DISK PLACE; redoubt NODE resync g; heal; wait 500ms|1s|2s; stop|crash s1; redoubt NODE failover unplanned g; write DISK PLACE; recover"},
		{2, "Resyncing ResyncRequired", "redoubt NODE failover unplanned g; redoubt NODE failover cancel g"},
		{2, "", "redoubt NODE node scrub --now"},
		{1, "", "verified"},
		{3, "ReverseReplicating", "redoubt NODE failback g --unproven"},
	}},
	{"disks", false, []move{
		{8, "", "add-disk logs|temp"},
		{4, "", "redoubt s1 disk remove g logs|temp"},
		{2, "", "grow-disk DISK empty|empty|written"},
		{4, "Protected", "grow-disk DISK empty|written"},
		{1, "Protected", "grow-disk DISK written; write DISK PLACE; wait 1ms|5ms; grow-disk DISK written; verified"},
	}},
	{"settings", false, []move{
		{2, "", "redoubt s1 group set g journal.on_full=block|journal.on_full=track|lease=30s|bookmark_every=1m"},
		{2, "", "redoubt NODE retention set g every=1m,1m=1h"},
		{2, "", "redoubt NODE retention pin|hold g NAME POINT --until 3m"}, // the operator may have to wait for its end
		{1, "", "redoubt NODE retention pin g kept; redoubt NODE retention unpin g kept"},
		{1, "", "redoubt NODE retention confirm g"},
		{1, "", "redoubt NODE retention accept-loss g"},
		{2, "", "redoubt NODE link set wan 256KiB|1MiB"},
		{1, "", "redoubt NODE link remove wan"},
		{2, "", "redoubt NODE policy put policy.yaml --shorten"},
		{1, "", "redoubt NODE policy accept g"},
		{1, "", "redoubt NODE policy remove gold --shorten"},
		{1, "", "redoubt NODE host label s1 env=prod"},
		{2, "Protected", "redoubt NODE bookmark NAME --groups g"},
		{2, "", "redoubt s1 seed export g NAME.seed; redoubt NODE seed import NAME.seed"},
	}},
	{"locks", false, []move{
		{10, "", "redoubt NODE retention lock-settings --grace 0s|4s --interval 2s; redoubt NODE retention lock g 30s|2m; write DISK PLACE; wait 5s"},
		{2, "", "redoubt NODE retention unlock g"},
		{4, "", "write DISK PLACE; redoubt NODE retention set g every=1s,bookmarks=0s; wait 2s; write DISK PLACE; wait 5s|1m"},
		{2, "", "clock all 1h; write DISK PLACE; redoubt NODE retention confirm g"},
		{3, "", "redoubt NODE group unprotect g; redoubt NODE group unprotect g --delete-points"},
		{10, "Unprotected", "redoubt NODE group protect g"},
	}},
	{"delayed deletion", false, []move{
		{6, "", "redoubt NODE safeguards set --delay 5s|0s"},
		{4, "", "redoubt NODE safeguards set --delay 5s; redoubt NODE retention set g every=1m,1m=1h; wait 1s|10s"},
		{3, atPrimary, "redoubt NODE safeguards set --delay 5s; redoubt NODE retention pin g kept; redoubt NODE retention unpin g kept"},
		{3, "", "redoubt NODE request cancel --all"},
	}},
	{"plans", false, []move{
		{6, atPrimary, "redoubt NODE plan put plan.yaml; redoubt NODE plan run shop --kind planned|unplanned"},
		{6, atSecondary, "redoubt NODE plan put plan.yaml; redoubt NODE plan run shop --kind planned --direction failback"},
		{2, "", "redoubt NODE plan put plan.yaml; redoubt NODE plan test shop"},
		{3, "", "redoubt NODE plan cancel|cleanup|resume|commit shop/1|shop/2"},
		{2, "", "redoubt NODE plan cancel shop/1 --undo"},
		{1, "", "redoubt NODE plan confirm shop/1 done"},
		{1, "", "redoubt NODE plan remove shop"},
	}},
	{"nodes", false, []move{
		{2, "", "add-node"},
		{3, "", "replace-node NODE"},
		{1, "", "redoubt NODE node drain t1|t2|t3 --no-wait"},
		{1, "", "redoubt NODE node remove t1|t2|t3 --no-wait"},
		{1, "", "rescue"},
		{2, "", "rotate-keys NODE; wait 8s"},
		{1, "Protected", "go-alone NODE; recover"},
	}},
	{"daemons off", false, []move{
		{6, "", "stop|crash HOST"},
		{6, "", "stop|crash HOST; start HOST"},
		{2, "", "stop|crash secondary|all; start all; wait 3s"},
	}},
	{"partitions", false, []move{
		{5, "", "cut primary secondary; write DISK PLACE"},
		{4, "", "cut HOST all|t1|s1"},
		{1, "Protected", "wait 5s; resend-same-data"},
		{8, "", "heal"},
		{2, "Protected Paused", "cut s1 all; burst 20"},
		{4, "FailedOver", "redoubt s1 group set g journal.max=4MiB; burst 4; interrupt COUNT crash s1; redoubt NODE reverse g --wait; start s1"},
		{1, "", "redoubt r1 relay remove s1/g"},
	}},
	{"outages", false, []move{
		{4, atSecondary, "outage PAUSE local|released|unhydrated"},
		{4, atSecondary, "redoubt NODE policy put site.yaml; outage PAUSE skipped"},
		{2, atSecondary, "redoubt NODE policy put node.yaml; outage PAUSE released|unhydrated"},
		{4, "Protected", "add-disk large; wait 3s; crash s1; redoubt NODE failover unplanned g; outage PAUSE released|unhydrated"},
		{2, "Protected", "add-disk large; wait 3s; redoubt NODE failover planned g; outage PAUSE released|unhydrated"},
		{2, "", "cut all all; write DISK PLACE; wait PAUSE; heal"},
	}},
	{"slow link", false, []move{
		{20, "", "redoubt s1 group set g link.limit=32KiB; noise"},
		{3, "Protected", "redoubt s1 group set g link.limit=32KiB; noise; write DISK PLACE"},
	}},
	{"interruptions", false, []move{
		{12, "", "interrupt COUNT crash HOST"},
		{6, "", "interrupt COUNT cut HOST all"},
		{4, "", "interrupt COUNT backup s1|secondary"},
		{4, "", "heal"},
	}},
	{"clocks", false, []move{
		{6, "", "clock HOST -2m|-10s|0s|30s|1h"},
	}},
	{"full disks", false, []move{
		{5, "", "fill s1 images; write DISK PLACE PLACE2"},
		{3, "", "fill HOST data"},
		{4, "", "make-room"},
	}},
	{"full sites", false, []move{
		{3, "Protected", "fill-history secondary|secondary|NODE; recover"},
		{2, "Protected", "compact; fill-history secondary|secondary|NODE; recover"},
		{2, "Protected", "fill-history secondary|NODE; stop|crash NODE; start all; wait 5s|1m; recover"},
		{1, "Protected", "fill-history secondary|NODE"},
	}},
	{"history damaged", false, []move{
		{3, "Protected", "compact; damage-history pack RANK NODE PART; recover"},
		{3, "Protected", "compact; damage-history pack RANK t1 PART t1|t2|t2|t3 PART2; rescue-partial; recover"},
		{2, "Protected", "noise; damage-history segment RANK t1 PART t2|t3 PART2; rescue-partial; recover"},
		{2, "Protected", "write-into-lost-data NODE running|restarted; recover"},
		{2, "", "damage-history pack|segment RANK t1 PART t2|t3 PART2"},
	}},
	{"source restored", false, []move{
		{4, "", "backup s1"},
		{1, "Protected", "backup s1; write DISK PLACE PLACE2; wait 2s; restore s1; start s1; wait 4s; write DISK 9 10; wait 4s; cut s1 all; write DISK 11; burst 20; redoubt NODE failover unplanned g; heal"},
		{1, "Protected", "backup s1; write DISK PLACE; cut s1 all; restore s1; start s1; wait 1m; burst 20; redoubt NODE failover unplanned g; heal"},
		{2, "Protected", "backup s1; write DISK PLACE PLACE2; wait 2s; restore s1; start s1; wait 4s; write DISK 9 10 11; redoubt s1 group pause|resume g; cut s1 all; redoubt NODE failover unplanned g; redoubt NODE failover cancel g; heal; wait 10s"},
		{2, "FailedOver", "start s1; write DISK PLACE; burst 4; wait 5s; interrupt 100|125|150 crash s1; redoubt NODE reverse g --wait; restore-half-copy NODE"},
		{2, "Protected", "roll-back-under-order NODE resync|protect|unheard-resync|unheard-protect all|images before|after|never"},
		{1, "Protected", "damage-awaiting-resync NODE"},
		{1, "Protected", "backup s1; write DISK PLACE; wait 2s; redoubt NODE group pause|unprotect|resume g; restore s1; start s1; wait 1ms|10s; write DISK 2 3 4; redoubt s1 repair g"},
		{8, "", "restore s1; start s1; wait 1s"},
		{2, atSecondary, "cut s1 all; restore-keeping-branches; start s1; write DISK PLACE; heal"},
		{4, "", "restore s1 data|images; start s1"},
		{4, atPrimary, "backup s1; write DISK PLACE; restore-data-dir"},
		{2, atPrimary, "write DISK PLACE; backup s1; write DISK PLACE; restore-data-dir copied"},
		{2, atPrimary, "wait 20s; backup s1; cut s1 all; write DISK PLACE; wait 10s; crash s1; restore s1 data; start s1; write DISK PLACE; heal"},
		{4, atPrimary, "cut s1 all; write DISK PLACE; lose-journal; redoubt NODE failover unplanned g; heal; start s1"},
	}},
	{"secondary restored", false, []move{
		{2, "", "backup secondary"},
		{2, "Protected", "redoubt s1 group set g link.limit=32KiB; backup secondary; noise; add-disk logs; add-disk temp; wait 20s; restore secondary; start secondary; wait 20s; every-position"},
		{1, "Protected", "backup secondary; cut s1 all; grow-disk DISK written; write DISK PLACE PLACE2; heal; wait 8s; restore secondary; start secondary; wait 4s"},
		{3, "", "restore secondary; start secondary; wait 4s"},
		{6, "Protected", "restore secondary; start secondary; wait 4s"},
		{4, "", "stop s1; restore secondary; start secondary; wait 4s"},
		{2, "Protected", "stop s1; restore secondary; start secondary; wait 4s; " + strings.Repeat("redoubt NODE failover unplanned g; redoubt NODE failover cancel g; ", 2) + "start s1; wait 4s; every-position"},
		{2, "Protected", "restore-others NODE; wait 4s; write DISK PLACE; wait 1s"},
		{4, "", "restore secondary data/cluster; start secondary; wait 4s"},
		{2, atPrimary, "reinstall-secondary; wait 10s"},
	}},
	{"one host restored", false, []move{
		{4, "", "backup all"},
		{5, "", "restore HOST; start HOST"},
		{5, "", "restore HOST FILE; start HOST"},
	}},
	{"files damaged", false, []move{
		{6, "", "delete-file|delete-file|flip-bit|truncate-file HOST FILE; start HOST"},
		{1, "Protected", "redoubt s1 group set g journal.max=4MiB; damage-backlog PLACE running|crashed|silent"},
		{1, "Protected", "redoubt s1 group set g journal.max=4MiB; drop-over-damage PLACE"},
		{1, "Protected", "damage-record PLACE; redoubt NODE failover unplanned g; recover"},
		{3, "FailedOver", "lose-unstored-records|roll-back-journal WRITER PLACE"},
		{1, "Protected", "lose-raft-entries NODE corrupt|restored"},
		{1, "Protected", "change-surplus NODE"},
		{1, "Protected", "change-late-disk NODE Protected|Fenced|Replica"},
		{2, atSecondary, "leave-copy WRITER data/exports/g PLACE"},
		{1, "", "leave-copy s1 data/groups/g|data/groups/g/journal|data/groups/g/journal/seg-000000 PLACE"},
		{1, "", "swap-folder s1 data/groups/g/journal"},
		{1, "", "swap-folder NODE data/cluster|data/cluster/wal|data/target/shards"},
		{12, atSecondary, "write DISK PLACE; delete-file|delete-file|flip-bit|truncate-file WRITER EXPORTFILE; start WRITER; wait 2s"},
	}},
	{"images changed", false, []move{
		{6, "", "stop s1; change-image DISK PLACE; start s1"},
		{3, "", "change-image DISK PLACE"},
		{2, "", "crash s1; change-image DISK PLACE; start s1"},
		{1, "Protected", "damage-in-new-epoch NODE PLACE"},
		{3, "", "corrupt-image DISK PLACE"},
		{3, "Protected", "change-image DISK PLACE; redoubt s1 verify g; redoubt s1 group pause g; rewrite-sector DISK PLACE; redoubt s1 verify|repair g; redoubt s1 group resume g"},
		{1, "", "redoubt s1 group set g verify.every=0s"},
		{6, "FailedOver ReverseReplicating", "corrupt-production DISK PLACE"},
		{3, "Protected", "redoubt ANY verify g; redoubt ANY repair g"},
		{2, "FailedOver ReverseReplicating", "corrupt-production DISK PLACE; verified"},
		{4, "FailoverCommitPending FailedOver", "change-image DISK PLACE; write DISK PLACE; recover"},
		{1, "", "replace-image DISK"},
		{1, "Protected", "lose-image-with-backlog PLACE plain|overflowed|restored"},
		{1, "Protected", "replace-image DISK; write DISK PLACE; redoubt s1 group remove g"},
		{1, "", "delete-file|truncate-file s1 images/data"},
	}},
	{"new host", false, []move{
		{8, atSecondary, "reinstall same|reversed|larger"},
		{1, "", "reinstall same"},
	}},
	{"cloned host", false, []move{
		{4, "", "clone"},
		{2, "", "remove-clone"},
	}},
}

// captureTheme is a basic theme of the runs with snapshot capture. They leave out imageThemes.
var captureTheme = theme{"snapshot capture", true, []move{
	{14, "", "write DISK PLACE PLACE2; write logs PLACE; wait 2s"},
	{4, "", "write DISK PLACE; vm lose-bitmaps; write DISK PLACE2; wait 2s|5s"},
	{3, "", "vm change-offline DISK PLACE; wait 2s"},
	{2, "", "stop|crash s1; write DISK PLACE; vm lose-bitmaps|normal; start s1"},
	{2, atPrimary, "vm busy; write DISK PLACE; wait 3s"},
	{4, atPrimary, "vm cuts-yield|cuts-end 1|2|5; write DISK PLACE PLACE2 3 9; wait 2s; write DISK PLACE; wait 1s"},
	{8, "", "vm normal"},
	{4, "ReverseReplicating", "vm replace DISK; write DISK PLACE"},
	{4, "ReverseReplicating", "vm interfere-with-replica DISK PLACE"},
	{2, atPrimary, "burst 1"},
	{1, "", "vm corrupt DISK PLACE"},
	{2, "Protected", "vm interfere DISK PLACE noticed|doubted|verified"},
	{2, "Protected", "write DISK PLACE; redoubt s1 bookmark g NAME --app"},
}}

var imageThemes = []string{"images changed", "cloned host"}

// placeholders draw the values of the upper-case words in a move.
var placeholders = map[string]func(*site) string{
	"HOST":   func(s *site) string { return pick(s, s.named("all")).name },
	"NODE":   (*site).drawNode,
	"ANY":    func(s *site) string { return pick(s, []string{sourceName, s.drawNode()}) },
	"WRITER": (*site).drawWriter,
	"DISK":   func(s *site) string { return pick(s, s.groupDisks).GetName() },
	"PLACE":  func(s *site) string { return fmt.Sprint(s.rand.IntN(16)) },
	"PLACE2": func(s *site) string { return fmt.Sprint(s.rand.IntN(32)) },
	"COUNT":  func(s *site) string { return fmt.Sprint(1 + s.rand.IntN(8<<s.rand.IntN(6))) },
	"NAME":   func(s *site) string { return fmt.Sprintf("n%04x", s.rand.IntN(1<<16)) },
	"RANK":   func(s *site) string { return fmt.Sprint(s.rand.IntN(1 << s.rand.IntN(4))) },
	"PART":   func(s *site) string { return pick(s, recordParts) },
	"PART2":  func(s *site) string { return pick(s, recordParts) },
	"PAUSE":  func(s *site) string { return pick(s, []string{"2s", "5s", "8s", "12s", "20s", "45s"}) },
	"POINT":  (*site).drawPoint,
	"BRANCH": (*site).drawBranch,

	"SOCKET":     (*site).drawSocket,
	"SOCKET2":    (*site).drawSocket,
	"IMPAIRMENT": (*site).drawImpairment,
}

func pick[T any](s *site, from []T) T { return from[s.rand.IntN(len(from))] }

// drawThemes returns the themes of a run. An optional theme is listed up to three times, which
// multiplies its weights, so that some runs dwell on it between two failovers. If only names a theme,
// the run has no other optional one.
func (s *site) drawThemes(only string) (chosen []theme) {
	if s.vm != nil {
		chosen = append(chosen, captureTheme)
	}
	if s.siteFlush && s.size == 3 {
		chosen = append(chosen, takeoverTheme)
	}
	var optional []theme
	for _, i := range s.rand.Perm(len(themes)) {
		if t := themes[i]; t.basic {
			chosen = append(chosen, t)
		} else if s.vm == nil || !slices.Contains(imageThemes, t.name) {
			optional = append(optional, t)
		}
	}
	if only != "" {
		return append(chosen, themeNamed(only))
	}
	if s.rand.IntN(2) == 0 {
		return append(chosen, optional[0], stateTheme(optional))
	}
	for _, t := range optional[:1+s.rand.IntN(5)] {
		chosen = append(chosen, slices.Repeat([]theme{t}, 1+s.rand.IntN(3))...)
	}
	return chosen
}

// themeNamed returns a theme without moves if there is no such theme.
func themeNamed(name string) theme {
	if i := slices.IndexFunc(themes, func(t theme) bool { return t.name == name }); i >= 0 {
		return themes[i]
	}
	return theme{}
}

// stateTheme collects the moves that need a certain state of the group. Half of the runs use it,
// because such a move is rare if a run must both draw its theme and reach its state.
func stateTheme(from []theme) theme {
	all := theme{name: "states"}
	for _, t := range from {
		for _, m := range t.moves {
			if m.states != "" {
				all.moves = append(all.moves, m)
			}
		}
	}
	return all
}

// drawMove returns the next steps. One move in twenty ignores the state of the group, because
// operators also type commands that must be refused. Half of the moves follow a write, because most
// faults show only if there is something new to lose.
func (s *site) drawMove(chosen []theme) []string {
	state := ""
	if node := s.answeringNode(); node != nil && s.rand.IntN(20) > 0 {
		state = node.group.GetState()
	}
	var urn []move
	for _, t := range chosen {
		for _, m := range t.moves {
			if m.states == "" || state == "" || slices.Contains(strings.Fields(m.states), state) {
				urn = append(urn, slices.Repeat([]move{m}, m.weight)...)
			}
		}
	}
	var steps []string
	if s.rand.IntN(2) == 0 {
		steps = s.expand("write DISK PLACE")
	}
	return append(steps, s.expand(pick(s, urn).text)...)
}

// expand turns the text of a move into steps.
func (s *site) expand(text string) (steps []string) {
	if before, after, found := strings.Cut(text, anyCommand); found {
		text = before + s.drawCommands() + after
	}
	drawn := map[string]string{}
	for step := range strings.SplitSeq(text, ";") {
		words := strings.Fields(step)
		for i, word := range words {
			word = pick(s, strings.Split(word, "|"))
			key, suffix, _ := strings.Cut(word, ".")
			if draw := placeholders[key]; draw != nil {
				if drawn[key] == "" {
					drawn[key] = draw(s)
				}
				word = strings.TrimSuffix(drawn[key]+"."+suffix, ".")
			}
			switch word { // files belong to the host that the word before names
			case "FILE":
				word = s.drawFile(words[i-1], "data")
			case "EXPORTFILE":
				word = s.drawFile(words[i-1], "data/exports")
			}
			words[i] = word
		}
		steps = append(steps, strings.Join(words, " "))
	}
	return steps
}

// drawNode prefers a node that runs.
func (s *site) drawNode() string {
	if running := slices.DeleteFunc(s.named("secondary"), func(h *host) bool { return !h.running() }); len(running) > 0 {
		return pick(s, running).name
	}
	return "t1"
}

func (s *site) drawWriter() string {
	if node := s.answeringNode(); node != nil {
		return node.name
	}
	return s.drawNode()
}

// drawImpairment returns the arguments of an "impair" step. It prefers the serving node.
func (s *site) drawImpairment() string {
	oneOf := func(words ...string) string { return pick(s, words) }
	role := oneOf("serving", "serving", "standby", "third")
	peer := pick(s, slices.DeleteFunc([]string{"serving", "standby", "third"}, func(r string) bool { return r == role }))
	fault := oneOf("cut:"+peer, "drop-to:"+peer, "drop-from:"+peer, "slow:"+oneOf("100ms", "400ms", "1s", "5s"), "hung", "hung", "full")
	death := fmt.Sprint(100*s.rand.IntN(60<<s.rand.IntN(3)), "ms")
	return strings.Join([]string{role, oneOf("any", "any", "leader"), fault, oneOf(death, "never")}, " ")
}

func (s *site) drawPoint() string {
	points := []string{"latest"}
	if node := s.answeringNode(); node != nil {
		list, _ := ask(s, node, (*admin.Client).ListPoints, &adminv1.ListPointsRequest{Group: group}) // else only latest
		for _, p := range list.GetPoints() {
			points = append(points, position(p.GetPosition()))
		}
		for _, f := range node.group.GetLineage() { // The write after a fork is on a branch, if it exists.
			if f.GetParent() != 0 {
				points = append(points, fmt.Sprintf("%d:%d", f.GetParent(), f.GetAt()+1), fmt.Sprintf("%d:%d", f.GetEpoch(), f.GetAt()+1))
			}
		}
	}
	return pick(s, points)
}

func (s *site) drawBranch() string {
	if node := s.answeringNode(); node != nil {
		if list, err := ask(s, node, (*admin.Client).ListBranches, &adminv1.ListBranchesRequest{Group: group}); err == nil && len(list.Branches) > 0 {
			return pick(s, list.Branches).GetId()
		}
	}
	return "none"
}

// drawFile returns the path of a file below dir at a host. It draws one level at a time, so that a
// folder with many files does not crowd out the files beside it.
func (s *site) drawFile(hostName, dir string) string {
	h := s.host(hostName)
	if h == nil {
		return dir + "/none"
	}
	entries, _ := os.ReadDir(h.path(dir)) // a missing folder has no files
	entries = slices.DeleteFunc(entries, func(e os.DirEntry) bool {
		info, err := e.Info()
		return err != nil || info.Size() == 0
	})
	if len(entries) == 0 {
		return dir + "/none"
	}
	e := pick(s, entries)
	if e.IsDir() {
		return s.drawFile(hostName, dir+"/"+e.Name())
	}
	return dir + "/" + e.Name()
}
