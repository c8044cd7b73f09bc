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
	{"follow the source of group", "continue from the host's epoch in group"},
	{"note lives of the source of group", "record the host's incarnations for group"},
	{"step of job", "advance job"},
	{"tell of job", "record the host's progress in job"},
	{"thin segments of group", "prune segments of group"},
	{"put plan", "save plan"},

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
	{"other nodes will do", "the shards can be stored on other nodes"},

	// Groups.
	{"it belongs to another source", "the group name is in use by another host"},
	{"choose another group name, or give this one up first: redoubt group unprotect --delete-points; a journal that was made anew counts as another source", `choose another group name, or free this one with "redoubt group unprotect --delete-points"; a host whose journal was recreated counts as another host`},
	{"%d+%d shards need %d nodes, %d are registered", "redundancy $1+$2 needs $3 nodes, but only $4 are active"},
	{"its disks differ from those that are protected", "the host's disks differ from those that the secondary site has for the group"},
	{"it is %s, or a node has points of it", "the group is still protected, or a node still stores its recovery points (state: $1)"},
	{"first: redoubt group unprotect %s --delete-points, and wait until redoubt status names no node that still deletes", `run "redoubt group unprotect $1 --delete-points" first, and wait until "redoubt status" shows that all nodes have finished deleting`},
	{"owner term %d, the present one is %d", "the group's owner has changed: the request has term $1, the current term is $2"},
	{"the group's stream belongs to node %s", "node $1 now receives the group's writes"},
	{"asked for epoch %d, the current one is %d", "the request is for epoch $1, but the group is in epoch $2"},
	{"the group has moved on; look at it again", `the group changed in the meantime; check it with "redoubt status"`},
	{"%s writes it", "the group's current writer is $1"},
	{"only a source is compared; see reverse replication", `only a group that runs at its host can be resynchronised; after a failover, use "redoubt reverse"`},
	{"allowed now, as redoubt COMMAND %s: %v", `in this state you can run "redoubt COMMAND $1" with one of these commands: $2`},
	{"it has no recovery point; %v", "the group has no recovery point; $1"},
	{"it was paused while it was %s; %v", "the group was paused in state $1; $2"},

	// Failovers and jobs.
	{"it was not failed over", "the group has not been failed over"},
	{"it has become %s meanwhile", "the group's state changed to $1 in the meantime"},
	{"the source goes on; fail over when redoubt status says Protected", `the host continues to accept writes; fail over when "redoubt status" shows Protected`},
	{"no recovery point %s on the way to %s", "$1 is not a recovery point in the history that leads to $2"},
	{"redoubt points lists what can be promoted", `run "redoubt points" to list the recovery points that you can fail over to`},
	{"the next one is %d", "another job was started first, and the next job number is $1"},
	{"somebody else began one; look at it: redoubt job list %s", `run "redoubt job list $1" to see the other job`},
	{"it is draining; run redoubt node drain %s --cancel, and drain it again afterwards", `node $1 is draining; run "redoubt node drain $1 --cancel", and drain it again afterwards`},
	{"wait for it, or end it: redoubt job cancel %s %d", `wait for the job, or cancel it with "redoubt job cancel $1 $2"`},
	{"redoubt job list %s names those that are kept", `run "redoubt job list $1" to list the recent jobs`},
	{"another node drives it now", "another node has taken over the job"},
	{"it has promoted the secondary", "the job has already moved production to the secondary site"},
	{"another point, or the way back: redoubt failover change|cancel %s", `run "redoubt failover change $1" to choose another recovery point, or "redoubt failover cancel $1" to undo the failover`},

	// Recovery points.
	{"hold %s of point %s has not ended", "hold $1 on recovery point $2 has not expired"},
	{"nothing ends a hold before its date; if the date is past by now: redoubt retention confirm %s", `a hold cannot be removed before its date; if the date has passed, run "redoubt retention confirm $1"`},
	{"redoubt failover cleanup %s ends it", `run "redoubt failover cleanup $1" to end the test failover`},
	{"its end is past", "the expiry time is in the past"},
	{"%s %s is of point %s", "$1 $2 is already set on recovery point $3"},
	{"hold %s would end sooner", "hold $1 would expire earlier than it does now"},
	{"the end of a hold can only be put off", "a hold can only be extended"},
	{"it ends by its date alone", "a hold cannot be removed; it expires on its date"},
	{"redoubt points lists those that are there", `run "redoubt points" to list the recovery points`},
	{"redoubt points lists those that are", `run "redoubt points" to list the retained recovery points`},
	{"time went forward by %s at once", "the time of the group's writes jumped forward by $1"},
	{"nothing is thinned until then: compare the clocks of source and secondary; if the time is right: redoubt retention confirm %s", `pruning is suspended; compare the clocks of the host and the nodes, and if the time is correct, run "redoubt retention confirm $1"`},
	{"there are %d sets", "the limit of $1 multi-group bookmarks is reached"},
	{"shorten the retention of bookmarks: their sets go with the last of their points", "shorten the retention of bookmarks; a multi-group bookmark is deleted with the last of its recovery points"},

	// Recovery plans and documents.
	{"its version is %d, not %d", "the plan is at version $1, not $2"},
	{"somebody else changed it; look at it: redoubt plan show %s", `the plan was changed in the meantime; review it with "redoubt plan show $1"`},
	{"end it: redoubt plan cancel or cleanup %s", `end the run first with "redoubt plan cancel $1" or "redoubt plan cleanup $1"`},
	{"it is version %d with %d runs now", "the plan is now at version $1 and has $2 runs"},
	{"somebody else changed or started it; look at it again", "the plan was changed or started in the meantime; review it and try again"},
	{"node %s carries it out", "node $1 is executing the run"},
	{"it is %s: %v", "run {object} is $1: $2"},
	{"a failback is not taken back; cancel it without undo", "a failback cannot be undone; cancel the run without undoing it"},
	{"nothing is to be confirmed", "no step is waiting for a confirmation"},
	{"redoubt plan status %s shows it", `run "redoubt plan status $1" to see the state of the run`},
	{"it was changed meanwhile", "the catalog document was changed in the meantime"},
	{"the site keeps at most %d", "the catalog can hold at most $1 documents"},

	// These come last, because they are the most general.
	{"it is %s", "{object} is $1"},
	{"it has %d %v", "{object} has $1 $2"},
	{"it has the %v", "{object} has the $1"},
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
