package catalog

import (
	"regexp"
	"strings"
	"sync"

	"github.com/redoubt-dr/redoubt"
)

// The outcome of a command is replicated state: it is kept to answer retries, and is written to
// snapshots. Nodes of all versions must produce the same bytes, so no text that a command's check or
// apply can return may ever change. That includes texts from other packages, such as Gap.Hint.
//
// Instead, reword translates a refusal as it leaves this package. No command may call reword, or an
// exported function that does: DecodeOutcome, Validate, Permits, Instead, Erasable and Vacant.

// rewordings translates operations, causes and hints; the first entry that matches a whole text
// wins. In a stored text, %d stands for a number, %s for one word, %c for a command of the CLI, and
// %v for any text, which is reworded in turn. In a shown text, $1 is the first of these values, and
// {object} is the error's object.
var rewordings = []struct{ stored, shown string }{
	// Operations.
	{"%c of group", `run "redoubt $1" for group`},
	{"reverse replication of group", "start reverse replication of group"},
	{"promote group", "fail over group"},
	{"operate on group", "change the state of group"},
	{"follow the source of group", "adopt the host's epoch number for group"},
	{"note lives of the source of group", "record which instance of the host's daemon may write to group"},
	{"step of job", "advance job"},
	{"tell of job", "record the host's progress in job"},
	{"thin segments of group", "prune segments of group"},
	{"put plan", "save plan"},
	{"put documents", "save settings (such as tokens, hosts or policies)"},
	{"name cluster", "set the cluster ID to"},
	{"record check of group", "record a recovery check of group"},
	{"record receipt of group", "record the loss receipt of group"},
	{"open gap of group", "record a gap in the recovery points of group"},
	{"step of job of group", "record the next step of a job of group"},
	{"tell of job of group", "record the host's progress in a job of group"},
	{"claim job of group", "take over a job of group"},
	{"claim job", "take over job"},
	{"claim run", "take over run"},
	{"name job of group", "find a job of group"},
	{"plan moves", "plan shard moves"},
	{"finish moves to node", "finish moving shards to node"},
	{"end the deletion of points of group", "finish deleting the recovery points of group"},
	{"reveal the points of group", "enable the recovery points created since the failover of group"},
	{"hide points of group", "mark a gap in the recovery points of group"},
	{"begin retention plan of group", "start pruning group"},
	{"advance retention plan of group", "continue pruning group"},
	{"bind journal of group", "register the host's journal for group"},
	{"commit set of bookmarks", "save the multi-group bookmark"},
	{"note disks of group", "record the disk changes of group"},
	{"note sectors of group", "record the sector sizes of group"},
	{"begin job of group", "start a job (such as a failover) for group"},
	{"end job of group", "mark a job (such as a failover) as failed or cancelled for group"},
	{"advance the retention clock of group", "update the time used to expire the recovery points of group"},
	{"report shards of node", "record in the catalog which shards are present or missing on node"},
	{"record shards of node", "record in the catalog that shards are stored on node"},
	{"hold point of group", "place a hold on a recovery point of group"},
	{"require resynchronisation of group", "record that a resynchronisation is needed for group"},
	{"commit segments of group", "record newly stored writes of group"},

	// Nodes.
	{"by itself", "a node cannot replace itself"},
	{"name another node, such as one that was just added: redoubt node add NAME", `name a different node; to add one, run "redoubt node add NAME"`},
	{"let it come in first: redoubt node add %s, and target.join in its configuration", `add the new node first: run "redoubt node add $1", and set target.join in its configuration`},
	{"%s has not come yet", "node $1 has not joined the cluster yet"},
	{"start redoubtd on it, with target.join; its log says what it waits for", "set target.join on the new node and start redoubtd; its log shows what it is waiting for"},
	{"it is the last active node", "{object} is the last active node"},
	{"%d segments could not be rebuilt without it", "$1 segments could not be rebuilt without node {object}"},
	{"bring the node back, or wait until the other nodes have repaired what they lack", "start the node again, or wait until the other nodes have rebuilt their missing shards"},
	{"redoubt node drain %s; a dead node is replaced (node replace) or given up (node remove --force)", `run "redoubt node drain $1" first; if the node has failed, use "redoubt node replace" or "redoubt node remove --force"`},
	{"names are never used again: give the new node another one", "node names cannot be reused: give the new node a different name"},
	{"it is a member (%s)", "{object} is already a member of the cluster, in state $1"},
	{"it was not invited", "node {object} has not been added to the cluster"},
	{"at a member: redoubt node add %s", `run "redoubt node add $1" on a node of the cluster`},
	{"another instance of this node is registered", "a node with this name is registered with a different data directory"},
	{"is data_dir the right one, and mounted? A node whose folder was lost comes back under a new name", "check that data_dir is correct and mounted; a node that has lost its data directory must join under a new name"},
	{"it was removed from the cluster", "node {object} was removed from the cluster"},
	{"a node comes back with an empty data_dir under a new name: redoubt node add NAME", `to rejoin, give the node an empty data_dir and a new name, and run "redoubt node add NAME"`},
	{"other nodes will do", "this node is not needed: the shards can be stored on other nodes"},
	{"%d active nodes would be left, group %s needs %d", "$1 active nodes would be left, but the redundancy of group $2 needs $3"},
	{"wait until %s, which is %s, is active: redoubt node list", `node $1 is $2; wait until "redoubt node list" shows it as active`},

	// Groups.
	{"it belongs to another source", "the group name is in use by another host"},
	{"choose another group name, or give this one up first: redoubt group unprotect --delete-points; a journal that was made anew counts as another source", `choose another group name, or free this one with "redoubt group unprotect --delete-points"; if this host's journal was recreated, the name still belongs to the old journal`},
	{"%d+%d shards need %d nodes, %d are registered", "redundancy $1+$2 needs $3 nodes, but only $4 are active"},
	{"its disks differ from those that are protected", "the host's disks differ from those that the secondary site has for the group"},
	{"it is %s, or a node has points of it", "the group is still protected, or a node still stores its recovery points (state: $1)"},
	{"first: redoubt group unprotect %s --delete-points, and wait until redoubt status names no node that still deletes", `run "redoubt group unprotect $1 --delete-points" first, and wait until "redoubt status" shows that all nodes have finished deleting`},
	{"owner term %d, the present one is %d", "the node that receives the group's writes has changed: the request was made under assignment number $1, but the current number is $2"},
	{"the group's stream belongs to node %s", "node $1 now receives the group's writes"},
	{"asked for epoch %d, the current one is %d", "the request is for epoch $1, but the group is in epoch $2"},
	{"the group has moved on; look at it again", `the group changed in the meantime; check it with "redoubt status"`},
	{"%s writes it", "the group's current writer is $1"},
	{"only a source is compared; see reverse replication", `only a group that runs at the primary site can be resynchronised; after a failover, use "redoubt reverse"`},
	{"allowed now, as redoubt COMMAND %s: %v", `in this state you can run "redoubt COMMAND $1" with one of these commands: $2`},
	{"it has no recovery point; %v", "the group has no recovery point; $1"},
	{"it was paused while it was %s; %v", "the group was paused in state $1; $2"},
	{"start more target nodes, or ask for fewer shards", "add secondary nodes, or configure fewer data or parity shards"},
	{"its UUID is that of group %s", "group $1 already has the same UUID"},
	{"another group has its name", "a different group now has this name"},
	{"it has points, and the source's epoch", "the group already has recovery points in the host's epoch, so the host needs a higher epoch number to start again"},
	{"the group is %s, and %s writes it", "the group is in a failover, or its host is no longer the writer (state: $1, writer: $2)"},
	{"%s has taken the place of %s", "the host was restarted or copied: its daemon now has the instance ID $1, but the request expects $2"},
	{"journal %s is known", "the group is already registered with journal $1"},
	{"protect it first", `run "redoubt group protect" first`},
	{"it would have %d disks", "the number of disks in the group would be $1, which is out of range"},

	// Failovers and jobs.
	{"it was not failed over", "the group has not been failed over"},
	{"it has become %s meanwhile", "the group's state changed to $1 in the meantime"},
	{"the source goes on; fail over when redoubt status says Protected", `the host continues to accept writes; fail over when "redoubt status" shows Protected`},
	{"no recovery point %s on the way to %s", "$1 is not one of the group's recovery points at or before position $2"},
	{"redoubt points lists what can be promoted", `run "redoubt points" to list the recovery points that you can fail over to`},
	{"the next one is %d", "this job was not started, because another job took its number (the next free number is $1)"},
	{"somebody else began one; look at it: redoubt job list %s", `run "redoubt job list $1" to see the other job`},
	{"it is draining; run redoubt node drain %s --cancel, and drain it again afterwards", `node $1 is draining; run "redoubt node drain $1 --cancel", and drain it again after this job has finished`},
	{"wait for it, or end it: redoubt job cancel %s %d", `wait for the job, or cancel it with "redoubt job cancel $1 $2"`},
	{"redoubt job list %s names those that are kept", `run "redoubt job list $1" to list the recent jobs`},
	{"another node drives it now", "another node has taken over the job"},
	{"it has promoted the secondary", "the job has already moved production to the secondary site"},
	{"another point, or the way back: redoubt failover change|cancel %s", `run "redoubt failover change $1" to choose another recovery point, or "redoubt failover cancel $1" to undo the failover`},
	{"the way back leads to %s only", "production can return only to the group's host, $1"},
	{"point %s is not the head %s: writes would be lost", "recovery point $1 is not the newest position $2, so writes would be lost"},
	{"job %d (%s, step %s) is under way", "job $1 ($2) is still running, at step $3"},
	{"term %d, the %s one is %d", "another node may have taken over the job or recovery plan: the request was made under assignment number $1, but the $2 number is $3"},

	// Recovery points.
	{"hold %s of point %s has not ended", "hold $1 on recovery point $2 has not expired"},
	{"nothing ends a hold before its date; if the date is past by now: redoubt retention confirm %s", `a hold cannot be removed before its date; if the date has passed, run "redoubt group unprotect $1" and then "redoubt retention confirm $1", and try again`},
	{"redoubt failover cleanup %s ends it", `run "redoubt failover cleanup $1" to end the test failover`},
	{"its end is past", "the expiry time is in the past"},
	{"%s %s is of point %s", "$1 $2 is already set on recovery point $3"},
	{"hold %s would end sooner", "hold $1 would expire earlier than it does now"},
	{"the end of a hold can only be put off", "a hold can only be extended"},
	{"it ends by its date alone", "a hold cannot be removed; it expires on its date"},
	{"redoubt points lists those that are there", `run "redoubt points" to list the recovery points`},
	{"redoubt points lists those that are", `run "redoubt points" to list the retained recovery points`},
	{"time went forward by %s at once", "the timestamps of the group's writes jumped forward by $1"},
	{"nothing is thinned until then: compare the clocks of source and secondary; if the time is right: redoubt retention confirm %s", `pruning is suspended; compare the clocks of the host and the nodes, and if the time is correct, run "redoubt retention confirm $1"`},
	{"there are %d sets", "the limit of $1 multi-group bookmarks is reached"},
	{"shorten the retention of bookmarks: their sets go with the last of their points", "shorten the retention of bookmarks; a multi-group bookmark is deleted with the last of its recovery points"},
	{"a hold needs an end", "a hold needs an expiry time"},
	{"redoubt retention show names the pins", `run "redoubt retention show" to list the pins`},
	{"point %s lies in a gap (%v)", "position $1 is in a period without recovery points (cause: $2)"},
	{"another deletion came after it", "a newer request to delete the recovery points has replaced this one"},
	{"group %s is at epoch %d, its bookmark at %s", "the bookmark at position $3 is not in the current epoch ($2) of group $1"},
	{"it has %d pins already", "the group has reached the limit of $1 pins and holds, which keep recovery points from being deleted"},
	{"a hold cannot be a reserved pin", "a hold cannot use the slots reserved for keeping the recovery points of test failovers and branches"},

	// Recovery plans and documents.
	{"its version is %d, not %d", "the plan is at version $1, not $2"},
	{"somebody else changed it; look at it: redoubt plan show %s", `the plan was changed in the meantime; review it with "redoubt plan show $1"`},
	{"end it: redoubt plan cancel or cleanup %s", `end the run first with "redoubt plan cancel $1" or "redoubt plan cleanup $1"`},
	{"it is version %d with %d runs now", "the plan was changed or started in the meantime: it is now at version $1 and has $2 runs"},
	{"somebody else changed or started it; look at it again", "the plan was changed or started in the meantime; review it and try again"},
	{"node %s carries it out", "node $1 is running the recovery plan"},
	{"it is %s: %v", "run {object} is $1: $2"},
	{"a failback is not taken back; cancel it without undo", "a failback cannot be undone; cancel the run without undoing it"},
	{"nothing is to be confirmed", "no step is waiting for a confirmation"},
	{"redoubt plan status %s shows it", `run "redoubt plan status $1" to see the state of the run`},
	{"it was changed meanwhile", "the stored setting (such as a token, host or policy) was changed in the meantime"},
	{"the site keeps at most %d", "the catalog can hold at most $1 settings (such as tokens, hosts and policies)"},
	{"there are %d plans", "the limit of $1 recovery plans is reached"},
	{"delete one: redoubt plan delete NAME", `delete a plan with "redoubt plan remove NAME"`},
	{"see it with redoubt plan status %s; resume or cancel it", `check the run with "redoubt plan status $1", then resume or cancel it`},
	{"%d bytes of text; at most %d", "the plan has $1 bytes, but the limit is $2"},
	{"%d bytes; at most %d", "the record {object} is too large to store: it has $1 bytes, but the limit is $2"},
	{"not allowed now", "the request is not allowed in the current state of the recovery plan's run"},
	{"no step begins", "no step can start in the current state of the recovery plan's run"},
	{"step %s is none of this phase", "step $1 cannot start in the current phase of the recovery plan's run"},
	{"redoubt plan list names the plans", `run "redoubt plan list" to see the recovery plans`},
	{"redoubt plan status %s names the steps", `run "redoubt plan status $1" to list the steps of the recovery plan`},

	// Pruning.
	{"it is planned again", "pruning will be planned again automatically"},
	{"it is planned again later", "pruning will be planned again later"},
	{"the owner changed", "the node that receives the group's writes has changed"},
	{"another plan came before", "another pruning of this group started while this one was being prepared"},
	{"policy or pins changed", "the retention policy or the list of recovery points to keep (pins and holds) changed while pruning was being prepared"},
	{"the plan is ahead of the clock", "pruning assumed a current time that the group has not reached yet, so it could delete recovery points too early"},
	{"plan %d is not under way, or the owner changed", "pruning plan $1 is not running, or the node that receives the group's writes has changed"},
	{"the newest committed write is older", "the requested time is later than the group's newest stored write"},
	{"out of order", "the pruning plan's epochs or recovery points are out of order"},
	{"stretches out of order", "the pruning plan's segment ranges are empty, overlap or are out of order"},
	{"a point above the horizon", "pruning was refused: its list of recovery points to keep includes one that is newer than the range being pruned"},
	{"work beyond the history", "the pruning plan names segments that do not exist"},
	{"horizon %d of epoch %d", "the pruning plan ends at LSN $1 of epoch $2, which is out of range"},
	{"point %d:%d is not there", "the pruning plan deletes recovery point $1:$2, which does not exist"},
	{"point %d:%d is below the old horizon", "the pruning plan adds recovery point $1:$2 to a range that is already pruned"},
	{"times fall at %d:%d", "the time of recovery point $1:$2 is earlier than that of the previous point"},
	{"%d points of epoch %d", "the pruning plan keeps too many recovery points ($1) in epoch $2"},
	{"it takes away %s: %v", "the pruning plan deletes recovery point $1, which must be kept ($2)"},
	{"%s is only %s old", "recovery point $1 is too recent to be pruned (age: $2)"},
	{"%s is the last of its %s", "recovery point $1 must be kept, because the retention policy keeps the last point of every $2"},
	{"%s is what the disks were when the oldest tier begins", "recovery point $1 must be kept, because it shows the disks at the start of the retention period"},
	{"point %s was gone before", "recovery point $1 was deleted before this pruning plan started"},
	{"the next step is at segment %d of epoch %d", "a pruning step arrived out of order: the next step must start at segment $1 of epoch $2"},
	{"segment %d is another one", "segment $1 was replaced or deleted in the meantime"},
	{"segment %d changes its place in the history", "the pruned segment $1 has different LSNs or times than the original"},
	{"not of the stretch", "the segment is outside the range that is being pruned"},
	{"nothing is left, but it has shards", "the segment is empty, but still lists shards"},

	// Requests that a daemon sends only if it has a bug or outdated information.
	{"stale serial", "the command's sequence number, which is used to detect retries, is too old or too far ahead"},
	{"%s has a command of its own", "the operation $1 needs a different type of catalog command"},
	{"too long", "a list or text in the request is too long"},
	{"too many", "the request has too many segments"},
	{"at most %d", "one request can save at most $1 settings (such as tokens, hosts and policies)"},
	{"cancel and a successor at once", "a request cannot both cancel and start the removal of a node"},
	{"bad address", "the node's address is invalid"},
	{"bad name", "the journal's ID is empty or too long"},
	{"bad reason", "the reason for the resynchronisation is empty or too long"},
	{"bad epoch", "the request has an invalid epoch"},
	{"bad range", "the loss receipt has an invalid epoch or range of LSNs"},
	{"bad epoch or cause", "a period without recovery points needs an epoch above 0, and a full journal or a resynchronisation as its cause"},
	{"bad epoch or range", "the gap has an invalid epoch or range of LSNs"},
	{"bad kind, limit or text", "the job has an invalid type, time limit, user name or note"},
	{"bad term", "a node sent an invalid request to take over the job"},
	{"bad term, step or note", "a node sent an invalid progress update for the job"},
	{"bad state or text", "a node reported an invalid result for the job"},
	{"bad news", "the host's progress report is invalid"},
	{"bad name, address or epoch", "the host's daemon reported an invalid instance ID, address or epoch"},
	{"bad kind, position or end", "the request to keep a recovery point (a pin or hold) has an invalid type, position, expiry time or user name"},
	{"bad kind, point or epoch", "the failover has an invalid type, recovery point or epoch"},
	{"bad event", "a disk change has an invalid position, disk number or size"},
	{"epoch %d after %d, or a bad reason", "the host's epoch $1 is behind or too far ahead of the group's epoch $2, or the text that explains the change is empty or too long"},
	{"epoch %d is not a past one", "epoch $1 is not an earlier epoch of the group"},
	{"epoch %d is not one of its own", "the group has no epoch $1"},
	{"position %s", "position $1 is not in the group's history"},
	{"after LSN %d, what is committed ends at %d", "the gap starts after LSN $1, but the last stored write has LSN $2"},
	{"receipt of %d bytes, RTO %v", "the recovery check's result has an invalid recovery point, report size ($1 bytes) or recovery time ($2 ns)"},
	{"it contradicts itself", "the verification result has invalid or inconsistent values"},
	{"%d data and %d parity shards", "a redundancy of $1 data and $2 parity shards is not supported"},
	{"disk %s twice or without a number", "disk $1 is listed twice or has no disk number"},
	{"disk %s of %d bytes", "the size of disk $1 ($2 bytes) is zero, too large or not a multiple of 512"},
	{"disk %d with sectors of %d bytes", "disk number $1 or its sector size of $2 bytes is invalid"},
	{"disks %d and %d would both be %s", "disks $1 and $2 would both have the name $3"},
	{"%d of them", "the number of bookmarks in the request ($1) is out of range"},
	{"%d moves", "the number of shard moves in the request ($1) is out of range"},
	{"%d events", "the number of disk changes in the request ($1) is out of range"},
	{"too many events", "the group's disks have been added, resized or removed too many times"},
	{"%d groups, barrier %v", "the multi-group bookmark's ID, number of groups ($1) or write pause ($2 ns) is invalid"},
	{"groups that do not rise, or no position", "the bookmark's groups are not sorted by name, or a group has no position"},
	{"%s is no part of its job", "a job of this group cannot run the command $1"},
	{"step %s, the job is at %s", "the request is for step $1, but the job is at step $2"},
	{"step %s and its effect do not fit", "the request combines step $1 of the job with a change to the group that this step is not allowed to make"},
	{"step %s changes nothing of the group", "step $1 of the job is not allowed to modify the group"},
	{"the source ends step %s", "only the host can finish step $1"},
	{"%s at %s is not what the source stopped at, %d:%d", "only a planned failover to position $3:$4, where the host stopped writing, is allowed, but the request is for $1 to position $2"},
	{"event %d", "the request to change the recovery plan's run (event type $1) is invalid"},
	{"%d steps; 1 to %d", "the run's number of steps ($1) is not between 1 and $2, or its recovery point or user name is too long"},
	{"kind %s, direction %s", "a recovery plan cannot be run with the failover type $1 and the direction $2"},
	{"a step ends done or failed", "a step can finish only in the state done or failed"},
	{"%d batches of %d segments", "the number of batches ($1) or segments ($2) in the request is out of range"},
	{"segment %d begins at LSN %d, expected segment %d at %d", "segment $1 starts at LSN $2, but the catalog expects segment $3 at LSN $4"},
	{"the times of segment %d fall", "segment $1 starts at an earlier time than the previous segment ends"},
	{"shard %d of segment %s/%d/%d does not belong there", "shard $1 of segment $2/$3/$4 is not assigned to node {object}"},
	{"segment %d: %v", "segment $1 is invalid: $2"},
	{"bad position", "the segment's epoch or range of LSNs is invalid"},
	{"times fall", "the segment's last write has an earlier time than its first"},
	{"bad size", "the segment's size is out of range"},
	{"bad baseline", "the segment records that a copy of the disks finished, but the recorded LSN is lower than the segment's first LSN"},
	{"shards too small", "the shards are too small to hold the segment"},
	{"a shard is stored that does not exist", "a shard is marked as stored, but its number is out of range for the segment"},
	{"fewer shards are durable than a read needs", "too few shards are stored to read the segment"},

	// These come last, because they are the most general.
	{"it is %s", "{object} is $1"},
	{"it has %d %v", "{object} has $1 $2"},
	{"it has the %v", "{object} has the $1"},
	{"%vstream of %d groups%v", "$1ownership of $2 groups$3"},
}

// storedPatterns returns a regular expression for the stored text of each rewording.
var storedPatterns = sync.OnceValue(func() (patterns []*regexp.Regexp) {
	verbs := strings.NewReplacer("%d", `(\d+)`, "%s", `(\S+)`, "%v", `(.*)`, "%c", `((?:group |failover )?[a-z]+(?: --\S+)?)`)
	for _, r := range rewordings {
		patterns = append(patterns, regexp.MustCompile("^"+verbs.Replace(regexp.QuoteMeta(r.stored))+"$"))
	}
	return patterns
})

var placeholder = regexp.MustCompile(`\$\d|\{object\}`)

// reword returns a refusal in the words that operators see. Its condition stays the same.
func reword(err error) error {
	e, ok := err.(*redoubt.Error)
	if !ok || e.Err == nil {
		return err
	}
	shown := &redoubt.Error{Op: rewordText(e.Op, e.Object), Object: e.Object, Hint: rewordText(e.Hint, e.Object), Err: e.Err}
	for _, condition := range sentinels[1:] {
		if cause, ok := strings.CutSuffix(e.Err.Error(), ": "+condition.Error()); ok {
			shown.Err = redoubt.NewRemoteError(rewordText(cause, e.Object)+": "+condition.Error(), e.Err)
		}
	}
	return shown
}

// jobNotes translates the notes and errors that commands write into jobs.
var jobNotes = []struct {
	stored *regexp.Regexp
	shown  string
}{
	{regexp.MustCompile(`^the secondary has (\d+) of (\d+) writes$`), "the secondary site has stored $1 of the host's $2 writes"},
	{regexp.MustCompile(`^the source stopped at (\d+:\d+)$`), "the host stopped writing at position $1"},
	{regexp.MustCompile(`^job (\d+) took its place$`), "job $1 replaced this job"},
}

// ShownJobNote returns a job's error, or the note of one of its steps, in the words that operators
// see. No command may call it.
func ShownJobNote(text string) string {
	for _, n := range jobNotes {
		text = n.stored.ReplaceAllString(text, n.shown)
	}
	return text
}

// rewordText returns the shown form of a stored text, or the text itself if it has none.
func rewordText(text, object string) string {
	for i, pattern := range storedPatterns() {
		if values := pattern.FindStringSubmatch(text); values != nil {
			return placeholder.ReplaceAllStringFunc(rewordings[i].shown, func(name string) string {
				if name == "{object}" {
					return object
				}
				return rewordText(values[name[1]-'0'], object)
			})
		}
	}
	return text
}
