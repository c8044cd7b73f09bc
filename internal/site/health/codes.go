package health

// This file is the table of all health codes. A row has the code, level, page, text and hint. A hint
// is empty if there is nothing to do but wait, or if it depends on the cause, which then supplies it.
// Each code also has a line in the troubleshooting page, and each Critical code a row in
// TestCriticalCodesReachPeople.

const troubleshooting = "docs/emergency/troubleshooting.md"

// Replication and the journal.
var (
	Lag = define("lag", Rising, "docs/guides/bandwidth.md",
		"replication lag: {oldest} is {age} old", "")
	LagOverTarget = Lag.variant(Rising,
		"the RPO target of {target} is exceeded: {oldest} is {age} old", "")
	LeaseExpired = define("lease-expired", Critical, "docs/reference/configuration.md",
		"the disks are read-only: {cause}",
		"restore contact with the secondary site. If you are sure that the group has not failed over, you can instead set its lease to 0s")
	Silent = define("silent", Warning, troubleshooting,
		"no contact with the other site",
		"check that redoubtd is running at the other site and that the network link is up")
	HostLost = define("host-lost", Critical, "docs/emergency/primary-lost.md",
		"host {host} has not been in contact since {contact}; the newest recovery point of {group} is from {time}",
		"if {host} is lost, run `redoubt failover unplanned {group}` on a node; otherwise check its network link, and that redoubtd is running there")
	HostLostWithoutPoint = HostLost.variant(Critical,
		"host {host} has not been in contact since {contact}, and {group} has no recovery point yet",
		"check the network link of {host}, and that redoubtd is running there")
	ServerOff = define("server-off", Notice, "docs/guides/servers.md",
		"server {host} shut down at {time}, after a last recovery point; an alert follows unless it is back by {deadline}", "")
	ServerOffIncomplete = ServerOff.variant(Notice,
		"server {host} shut down at {time}, and its last writes are in no recovery point yet; an alert follows unless it is back by {deadline}", "")
	ServerRestarted = ServerOff.variant(Notice,
		"server {host} is back from its shutdown at {time}, and has no new recovery point yet", "")
	ServerStaysOff = ServerOff.variant(Critical,
		"server {host} shut down cleanly at {time} and has not been in contact since; if it is still off, nothing was lost, because its last recovery point has all that its applications had written",
		"start {host}; if it is running, its writes are not replicated: check its network link and redoubtd. If it cannot start, run `redoubt failover unplanned {group}` on a node. "+
			"To allow longer shutdowns, raise the policy key shutdown_grace")
	SiteUnreachable = define("site-unreachable", Critical, troubleshooting,
		"this host cannot reach any node of the secondary site, so its writes are not replicated: {cause}",
		"check the network link, and that redoubtd is running on the nodes")
	JournalFull = define("journal-full", Rising, "docs/plan/sizing.md",
		"the journal is {percent} % full",
		"the journal keeps writes until the other site has stored them: restore the link, resume replication, or raise journal.max")
	ProductionJournalFull = JournalFull.variant(Rising,
		"the journal of the production disks is {percent} % full, and their writes fail when it is full",
		"the journal keeps writes until the secondary site has stored them: start the nodes that are down, and free up space on the nodes. "+
			"If the quorum is lost for good, use `redoubt node alone` as docs/emergency/quorum-lost.md describes")
	JournalNoRoom = define("journal-no-room", Warning, "docs/guides/disks.md",
		"the journal in {directory} cannot grow, because its file system is full",
		"free up space on that file system; until then, writes may have to wait for replication")
	JournalLasts = define("journal-lasts", Rising, "docs/plan/sizing.md",
		"at the current write rate, the journal will be full in about {time}", "")
	WritesFail = define("writes-fail", Critical, troubleshooting,
		"the journal is almost full: writes will soon block for {time} and then fail",
		"restore the link, raise journal.max, or set journal.on_full: track")
	Overflow = define("overflow", Warning, troubleshooting,
		"the journal overflowed after write number {first}{date} and dropped the writes up to number {last}: {size} of changed blocks remain to be sent; older recovery points are kept", "")
	Gap = define("gap", Warning, troubleshooting,
		"{cause}: there is no recovery point after position {epoch}:{lsn}{date} until the secondary site has caught up; older recovery points are kept", "")
	GapWithoutPoint = Gap.variant(Warning,
		"{cause}: there is no recovery point until the secondary site has caught up", "")
	Kept = define("kept", Warning, "docs/guides/nodes.md",
		"to free space, the journal discarded writes that the secondary site has stored but not yet with full redundancy", "")
	ResyncRequired = define("resync-required", Critical, "docs/guides/resync.md",
		"the host's journal was lost, or one of the sites was restored from a backup: there are no new recovery points until the group is resynchronised",
		"at the secondary site, run `redoubt resync {group}` if the host's disks are intact; if they are lost, run redoubt failover unplanned {group}")
	NoNewPoints = define("no-new-points", Critical, troubleshooting,
		"{error}", "")
	Share = define("share", Critical, "docs/guides/retention.md",
		"{cause}; new writes wait in the host's journal",
		"keep fewer recovery points (redoubt retention set), add a node, or give the nodes more disk space")
	Refused = define("refused", Critical, troubleshooting,
		"the secondary site rejects this host's writes: {error}", "")
	Blocked = define("blocked", Critical, troubleshooting,
		"replication cannot start: {error}", "")
)

// The state of a group.
var (
	FirstCopy = define("copying", Warning, "docs/guides/disks.md",
		"the first copy is in progress: there is no recovery point yet", "")
	Resyncing = FirstCopy.variant(Warning,
		"the disks are being resynchronised: there are no new recovery points until that finishes", "")
	ReplicaIncomplete = FirstCopy.variant(Warning,
		"this host's disks are unusable until reverse replication has caught up: they hold a mix of old and new blocks",
		"do not use or copy the disks meanwhile; to wait, run `redoubt reverse {group} --wait` at the secondary site")
	FirstCopyWaits = define("first-copy-waits", Warning, "docs/guides/bandwidth.md",
		"the first copy is waiting {until}, so there is no recovery point yet",
		"the setting link.first_copy delays the first copy; to carry the disks to the secondary site in a seed file, run `redoubt seed export {group} FILE` on the protected host")
	Seeding = define("seeding", Warning, "docs/guides/bandwidth.md",
		"a seed (a file with a copy of the disks) is being imported: there is no recovery point yet",
		"if the import was interrupted, run `redoubt seed import` again at the secondary site, or run `redoubt resync {group}` to copy the rest over the network")
	AddingDisk = define("adding-disk", Warning, "docs/guides/disks.md",
		"{count} of the group's disks are still being added, and a failover would not include them",
		"run `redoubt disk list` on the protected host to see the progress")
	Paused = define("paused", Warning, "docs/reference/states.md",
		"replication is paused",
		"to continue, run redoubt group resume {group}")
	Unprotected = define("unprotected", Warning, "docs/guides/remove.md",
		"the group is unprotected, so its writes are not replicated",
		"to remove the group, run redoubt group remove {group}; to protect it again, run redoubt group protect {group}")
	UnprotectedAtSite = Unprotected.variant(Warning,
		Unprotected.text,
		"to remove the group, run redoubt group unprotect {group} --delete-points, then redoubt group forget {group}; to protect it again, run redoubt group protect {group}")
	Failed = define("failed", Critical, troubleshooting,
		"{error}", "")
)

// Failover and failback.
var (
	Job = define("job", Warning, "docs/guides/monitoring.md",
		"a failover or failback is in progress", "")
	CommitPending = define("commit-pending", Warning, "docs/emergency/primary-lost.md",
		"the failover is not committed: the disks now in use at the secondary site are not protected, and old recovery points are not pruned",
		"run `redoubt failover commit {group}` to keep the failover, or `redoubt failover cancel {group}` to undo it")
	FailedOver = define("failed-over", Warning, "docs/emergency/failback.md",
		"the group runs at the secondary site and is not replicated back to the primary site",
		"to start reverse replication, run redoubt reverse {group}")
	ServerFailedOver = FailedOver.variant(Warning, FailedOver.text,
		"build an image with `redoubt server rescue-image FILE`, boot the server from it, and enter a token from "+
			"`redoubt token create --role rescue --name {host}`; when it prints Ready, run `redoubt reverse {group} --wait`")
	GuestFailedOver = FailedOver.variant(Warning, FailedOver.text,
		"to return the server to its VM through vCenter, run `redoubt failback {group} --all-steps`")
	VMFailbackWaits = define("vm-failback", Rising, "docs/emergency/server-failback.md",
		"the failback through vCenter is {activity}, and keeps trying after this error: {error}", "")
	VMFailbackFailed = VMFailbackWaits.variant(Warning,
		"the failback through vCenter did not complete: {error}", "")
	RollbackUnfinished = define("rollback-unfinished", Warning, "docs/emergency/undo-mistake.md",
		"the rollback to recovery point {point} has not finished, so the host's disks are still read-only",
		"to wait for it, or to continue it if it has stopped, run `redoubt rollback {group} --at {point}`")
	Fenced = define("fenced", Warning, "docs/emergency/failback.md",
		"this host's disks are read-only, because the group has failed over: {cause}",
		"to replicate back to this host, run `redoubt reverse {group}` at the secondary site")
	ReverseSilent = define("reverse-silent", Warning, "docs/emergency/failback.md",
		"reverse replication has no contact with {host}",
		"check that redoubtd is running on the protected host and that no firewall blocks its port")
	ReverseInterrupted = ReverseSilent.variant(Warning,
		"reverse replication to {host} is interrupted: {error}",
		"the connection is retried automatically; "+ReverseSilent.hint)
	RescueSilent = ReverseSilent.variant(Warning,
		"reverse replication has no contact with the rescue system of {host}: {error}",
		"check its console, and that the nodes can reach its port; if it has stopped, boot the rescue image again "+
			"with a new token from `redoubt token create --role rescue --name {host}`")
	HostUnreachable = define("host-unreachable", Warning, troubleshooting,
		"{node} cannot connect to {host}, so a failback would not work: {error}", "")
	Unproven = define("unproven", Warning, "docs/emergency/failback.md",
		"a failback would be delayed, because the host's disks cannot be verified against the production disks: {error}", "")
	WriterDown = define("writer-down", Critical, "docs/emergency/production-node-lost.md",
		"the production disks are unavailable, because node {node}, which serves them, does not respond",
		"start redoubtd on that node: its journal still holds the writes. If the node is lost, run `redoubt failover unplanned {group}` on another node to "+
			"continue from the stored recovery points")
	WriterDownUncommitted = WriterDown.variant(Critical,
		WriterDown.text,
		"start redoubtd on that node: its journal still holds the writes. If the node is lost, continue from the stored recovery points: run `redoubt failover "+
			"commit {group}`, then `redoubt failover unplanned {group}` on another node. To continue without the writes since the failover instead, run redoubt failover "+
			"change {group}")
	WriterDownWithoutQuorum = WriterDown.variant(Critical,
		WriterDown.text,
		"start redoubtd on that node, or restore the network to it: no failover is possible without a quorum. If the other nodes are lost, "+
			"follow docs/emergency/quorum-lost.md, which continues with `redoubt node alone`")
	WriterRemoved = WriterDown.variant(Critical,
		"the production disks are unavailable, because node {node}, which served them, was removed from the site",
		"never start that node again. If the stored recovery points are readable, continue from them with `redoubt failover unplanned {group}`; "+
			"otherwise see docs/emergency/quorum-lost.md")
	WriterRemovedUncommitted = WriterDown.variant(Critical,
		WriterRemoved.text,
		"never start that node again. If the stored recovery points are readable, continue from them: run `redoubt failover commit {group}`, "+
			"then `redoubt failover unplanned {group}`. Otherwise see docs/emergency/quorum-lost.md")
	WriterDownWithStandby = WriterDown.variant(Critical,
		WriterDown.text,
		"wait: the standby usually takes over within ten seconds, provided that the site has a quorum")
	DataUnreachable = define("data-unreachable", Critical, "docs/guides/production.md",
		"requests to the production disks on node {node} are waiting for data on {nodes}",
		"start those nodes or restore the network to them (see redoubt node list); the requests then continue. "+
			"If a node is gone for good, run redoubt node remove NODE --force, or follow docs/emergency/quorum-lost.md if there is no quorum")
	DataUnreachableWithCause = DataUnreachable.variant(Critical,
		"requests to the production disks on node {node} are waiting for data that cannot be read at present: {error}",
		"check the nodes with redoubt node list; the requests continue when the data can be read")
	TestDataUnreachable = DataUnreachable.variant(Warning,
		"requests to test failover {test} are waiting for data that cannot be read at present: {cause}",
		"check the nodes with redoubt node list, or end the test with redoubt failover cleanup {group}")
	NoStandby = define("no-standby", Warning, "docs/guides/production.md",
		"the production disks have no standby, so flushes are slow, and no node takes over if {node} fails",
		"check that the other nodes are running and have free space; the log of {node} has the cause")
	StandbyIncomplete = NoStandby.variant(Warning,
		"some flushed writes can be read only with node {node}, because they lack a shard and the standby could not keep them; no node can take over if {node} fails",
		"start or replace the node that is down or full (see redoubt node list), and keep {node} running until the shards are rebuilt")
	SlowProduction = define("slow-production", Warning, "docs/guides/production.md",
		"flushes are slow, because the storage of node {node} is much slower than that of {other}",
		"check the disks of {node}; if it serves the production disks, run: redoubt failover move {group}")
	UnstoredWrites = define("unstored-writes", Warning, "docs/emergency/production-node-lost.md",
		"node {node} has the only copy of acknowledged writes to {group} that are in no recovery point: {count} writes after position {position} ({size}), in branch {branch}",
		"to open the disks with these writes, run redoubt failover test {group} --branch {branch}; to delete the writes, run redoubt branch remove {group} {branch}")
	UnflushedWrites = UnstoredWrites.variant(Warning,
		"node {node} has kept {count} writes to {group} from before a takeover, in branch {branch}; the production disks already have every flushed write",
		"unless an application relies on writes that it did not flush, run redoubt branch remove {group} {branch}")
	RelayedWrites = UnstoredWrites.variant(Warning,
		"a relay has delivered {count} writes to {group} ({size}) too late to become recovery points; node {node} keeps them in branch {branch}",
		"to open the disks with these writes, run redoubt failover test {group} --branch {branch}; to delete the writes, run redoubt branch remove {group} {branch}")
	UnstoredWritesDamaged = UnstoredWrites.variant(Warning,
		"node {node} may have the only copy of acknowledged writes to {group}, in branch {branch}, which cannot be opened: {error}",
		"the branch's files are in {directory} on that node; to delete the writes, run redoubt branch remove {group} {branch}")
	TestDamaged = define("test-damaged", Warning, "docs/guides/test-failovers.md",
		"the disks of test failover {test} are unavailable: {error}",
		"to delete the test failover, run redoubt failover cleanup {group} {test}")
	Outdated = define("outdated", Critical, "docs/emergency/secondary-restored.md",
		"the host is in epoch {epoch}, which this site has no record of: was this site restored from a backup?",
		"decide which site has the correct data; `redoubt status` on the host shows how to continue")
	TwoWritersAtSite = Outdated.variant(Critical,
		"both sites accept writes, because this site has no record of the host's epoch: was it restored from a backup?",
		"if the host's disks are the right ones, run redoubt failover cancel {group}. Otherwise commit the failover, and follow redoubt status on the host")
	TwoWritersAtHost = Outdated.variant(Critical,
		"both sites accept writes, because the secondary site is failed over and has no record of this host's epoch: was it restored from a backup?",
		"if this host's disks are the right ones, protect them under another group name. Otherwise, "+newJournalHint)
	AheadOfProduction = Outdated.variant(Critical,
		"this host has reached epoch {epoch} and cannot receive reverse replication, because the failed-over disks at the secondary site are in an earlier "+
			"epoch: was the secondary site restored from a backup?",
		newJournalHint)
	NoWriter = Outdated.variant(Critical,
		"this host is fenced by epoch {epoch}, which the secondary site has no record of, so neither site accepts writes: was the secondary site restored from a backup?",
		"at the secondary site, run `redoubt failover unplanned {group}`, commit the failover, and start reverse replication; writes that only this host has are kept as a branch")
	NoWriterOrPoint = Outdated.variant(Critical,
		"this host is fenced by epoch {epoch}, which the secondary site has no record of, and that site has no recovery point: was it restored from a backup?",
		"to continue from this host's disks, run `redoubt group unprotect {group} --delete-points` and `redoubt group forget {group}` at the secondary site, "+
			"and then `redoubt group protect {group}` on this host")
)

// Hosts and their disks.
var (
	Differs = define("differs", Critical, "docs/guides/verification.md",
		"{count} blocks of 4 KiB differed between the sites at position {epoch}:{lsn}", "")
	Unverified = define("unverified", Warning, "docs/guides/verification.md",
		"the disks at the two sites may differ: {cause}",
		"a verification runs automatically; run `redoubt verify {group}` to wait for its result")
	VerificationOverdue = Unverified.variant(Warning,
		"verification has been overdue since {time}",
		Unverified.hint)
	PossibleDamage = define("possible-damage", Warning, "docs/guides/verification.md",
		"{warning}",
		"check the data, and restore what is damaged from an earlier recovery point; then run `redoubt verify {group} --accept-damage` to clear this warning")
	Replaced = define("replaced", Critical, "docs/emergency/replace-disk.md",
		"a disk image was replaced by another file, which is now served to clients although its contents are unverified",
		"if the new file is not a copy of the old one, stop redoubtd on this host and fail over; otherwise run `redoubt verify {group}`, which clears this alert if nothing differs")
	ImageDeleted = define("image-missing", Critical, troubleshooting,
		"image {path} of disk {disk} was deleted or replaced: the disk's data is lost on this host when redoubtd stops",
		"do not restart or reload redoubtd yet. Stop the disk's clients, move away any file that is now at that path, save the disk with nbdcopy "+
			"'nbd+unix:///{disk}?socket={socket}' {quoted path}, and then restart redoubtd. For a virtual machine, redoubt vm release saves its disks")
	ImageMoved = ImageDeleted.variant(Critical,
		"image {path} of disk {disk} is no longer at that path: redoubtd still uses {file}, and would not find it after a restart",
		"before redoubtd is restarted or reloaded, make sure that the path {path} refers to the file {file} again: move it back, or restore the link or mount")
	ImageTruncated = define("image-truncated", Critical, "docs/guides/verification.md",
		"image {path} of disk {disk} was truncated: its last {missing} bytes are missing",
		"the secondary site still has that data, and redoubt resync would overwrite it. Stop the disk's clients, enlarge the image to {size} bytes again, and "+
			"run redoubt repair {group}; or fail over")
	ImageAttached = define("image-in-use", Critical, "docs/guides/attach.md",
		"image {path} of disk {disk} is attached to {loop}: writes through the loop device are not replicated",
		"losetup -d {loop}. Use the disk through its NBD export instead, with redoubt disk attach")
	ImageMounted = ImageAttached.variant(Critical,
		"image {path} of disk {disk} is mounted at {mounts} through {loop}: writes through the loop device are not replicated",
		"umount {mounts}, remove its line from /etc/fstab, and if the loop device remains, run "+ImageAttached.hint)
	JournalMissing = define("journal-missing", Critical, troubleshooting,
		"the journal in {directory} was deleted, moved or replaced while in use: flushes are slower, and after a crash the group needs a resynchronisation",
		"if the journal was moved, move it back. Otherwise restart redoubtd, which applies all writes to the images before it stops, and then follow redoubt status")
	JournalDamaged = define("journal-damaged", Critical, troubleshooting,
		"replication has stopped: {error}",
		"check the journal's disk for errors; then run redoubt resync {group} at the secondary site, which reads the data from the images instead")
	ProductionJournalDamaged = JournalDamaged.variant(Critical,
		"reverse replication has stopped: {error}",
		"check this node's disk for errors. To continue by comparing the disks, "+newJournalHint)
	OpenDisks = define("open-disks", Warning, "docs/guides/attach.md",
		"every user of this host can read and write the disks through the NBD address {address}",
		"name the users that need it, or only root, by running `redoubt group set GROUP nbd.users=USER` on the host")
	SecondWriter = define("second-writer", Warning, "docs/guides/attach.md",
		"disk {disk} has several writers, which may corrupt it: {clients}",
		"stop all but one of them. If they coordinate their writes, as a cluster file system does, set nbd.shared=true with `redoubt group set` on the host, or in a policy")
	WriterRefused = SecondWriter.variant(Warning,
		"the writes of {clients} to disk {disk} are refused, because another client was already writing to it",
		"stop or unmount that client; it can write if it connects again after the other writer has stopped")
	ClientsRefused = define("clients-refused", Warning, "docs/guides/attach.md",
		"{host} refuses clients that ask for disk {disk} over TCP or from a container, because one from before the failover could corrupt the disk with its outdated cache",
		"stop or restart all such clients, and then run `redoubt group resume {group} --clients` on {host}. Until then, a new client can use the export name {export}")
	SecondHost = define("second-host", Critical, troubleshooting,
		"{description}", "")
	GroupWaiting = define("group-waiting", Warning, "docs/emergency/replace-host.md",
		"the secondary site protects group {name}, but {host} has no configuration for its disks: {disks}", "")
	GroupsUnlisted = define("groups-unlisted", Critical, troubleshooting,
		"this host's list of groups may be incomplete: {error}", "")
	UnappliedWrites = define("unapplied-writes", Critical, "docs/guides/remove.md",
		"{error}", "")
)

// Virtual machines.
var (
	Machine = define("machine", Rising, troubleshooting,
		"{problem}", "")
	RunnerLost = define("runner-lost", Warning, "docs/guides/runners.md",
		"runner {runner} stopped responding, so the VM was given to another runner, where it starts as after a power cut",
		"power off {runner} or restart redoubtd there, because its copy of the VM may still use the network")
	MachineUnfit = define("machine-unfit", Critical, "docs/guides/runners.md",
		"a failover would not start the VM: {cause}",
		"fix the problem, then run redoubt vm check {group}")
	MachineUndefined = MachineUnfit.variant(Warning,
		"a failover would not start the VM: the newest recovery point has no definition of the VM, because protection of the VM's disks was being set up or "+
			"removed at that time; choose another recovery point, or fail over only the disks with --no-machine",
		MachineUnfit.hint)
	SnapshotPostponed = define("snapshot-postponed", Warning, "docs/guides/snapshot-capture.md",
		"there are no new recovery points, because the machine's next snapshot has to wait: {cause}", "")
	SnapshotFailed = define("snapshot-failed", Critical, "docs/guides/snapshot-capture.md",
		"there are no new recovery points, because snapshots of the machine fail: {error}", "")
	HostCluster = define("host-cluster", Warning, "docs/guides/clusters.md",
		"{error}", "")
)

// VMware guests.
var (
	VCenter = define("vcenter", Warning, "docs/guides/vcenter.md",
		"the site cannot use vCenter: {cause}",
		"failovers still work, but cannot power off the old VMs; see redoubt vcenter status")
	VCenterNetwork = define("vcenter-network", Warning, "docs/guides/vcenter.md",
		"a failback could not create the server's VM again: {cause}",
		"see redoubt vcenter status")
	VCenterMatch = define("vcenter-match", Warning, "docs/guides/vcenter.md",
		"the server's VM in vCenter cannot be controlled: {cause}",
		"see redoubt vcenter status")
)

// The secondary site.
var (
	NoQuorum = define("no-majority", Critical, "docs/emergency/quorum-lost.md",
		"the secondary site has had no quorum for {time}: writes are not replicated, and no failover is possible",
		"check that the nodes can reach each other, and read their logs")
	NoQuorumWithout = NoQuorum.variant(Critical,
		"the secondary site has had no quorum for {time} (no response from {nodes}): writes are not replicated, and no failover is possible",
		"start redoubtd on {nodes}, and check that the nodes can reach each other. If that is impossible, follow docs/emergency/quorum-lost.md, "+
			"which copies any production disks and then continues with `redoubt node alone`")
	QuorumUnreachable = NoQuorum.variant(Critical,
		"this node cannot reach a quorum of the secondary site{detail}: unless the other nodes have one, writes are not replicated and no failover is possible",
		"check that the nodes are running and can reach each other")
	NotFounded = define("not-founded", Critical, "docs/guides/nodes.md",
		"the cluster is not created until all nodes in target.bootstrap respond and none has an existing Raft log: {cause}",
		"start redoubtd on the other nodes in target.bootstrap; if the cluster existed before, check that data_dir is correct and mounted")
	CatchingUp = define("catching-up", Warning, "docs/guides/nodes.md",
		"node {node} is still catching up with the other nodes, so its status may be out of date",
		"wait a few seconds, and stop no other node meanwhile; if this continues, check the network between the nodes")
	NodeFailed = define("node-failed", Rising, "docs/guides/nodes.md",
		"node {node} cannot store shards: {error}", "")
	OldPeer = define("old-peer", Warning, "docs/guides/upgrade.md",
		"{peer} is refused, because it runs {version}", "")
	Exhausted = define("exhausted", Warning, "docs/reference/limits.md",
		"redoubtd on {name} cannot open files or connections: {error}", "")
	NodeExhausted = Exhausted.variant(Warning,
		"redoubtd on {node} cannot open files or connections, because it has run out of file descriptors or memory",
		"no stored data is harmed; if this continues, see the log of {node}, and raise its limit (LimitNOFILE in its systemd unit) or free some memory")
	NodeAway = define("node-away", Warning, "docs/guides/nodes.md",
		"node {node} has not responded {since}, so the data that it stores is not fully redundant",
		"start redoubtd on that node, or replace it with redoubt node replace; if it is running, check the network between the nodes")
	NodeRevoked = NodeAway.variant(Warning,
		"node {node} is revoked, so the data that it stores is not fully redundant",
		"to readmit it, run `redoubt token create --role target --name {node}` as root on another node, and `redoubt join TOKEN --replace` on {node}; "+
			"if it was stolen, or its certificate was issued by hand, see docs/guides/certificates.md")
	NeededNodeAway = NodeAway.variant(Critical,
		"node {node} has not responded {since} and cannot be removed: {count} segments cannot be read or rebuilt without it",
		NeededNodeHint)
	NodeNearlyFull = define("no-room", Warning, "docs/guides/nodes.md",
		"the disk of node {node} is nearly full: {free} MiB of {size} MiB are free",
		"enlarge the node's file system, keep fewer recovery points (redoubt retention), or add a node (redoubt node add)")
	NodeFull = NodeNearlyFull.variant(Critical,
		"the disk of node {node} is full and cannot store more shards: {free} MiB of {size} MiB are free",
		"the node continues by itself once {needed} MiB are free: "+NodeNearlyFull.hint)
	SiteFillingUp = NodeNearlyFull.variant(Warning,
		"at the history's present growth, the nodes will be full in about {time}",
		"enlarge the nodes' file systems, keep fewer recovery points (redoubt retention), or add a node (redoubt node add)")
	NoFailoverRoom = define("failover-room", Warning, "docs/plan/sizing.md",
		"a failover of all groups would not fit: {shortage}",
		"give the nodes more space or memory, or add a node (redoubt node add)")
	PlanOutdated = define("plan-outdated", Warning, "docs/guides/recovery-plans.md",
		"recovery plan {plan} names something that the site lacks: {problem}",
		"add what is missing, or correct the plan and store it with redoubt plan put FILE; redoubt plan show {plan} prints it")
	CheckScriptMissing = define("check-script", Warning, "docs/guides/test-failovers.md",
		"node {node} cannot run the recovery check {script}, which a policy schedules for group {group}: {error}",
		"install the script in the directory target.checks.scripts of {node}, or remove the check from the policy")
	ScrubLate = define("scrub-late", Warning, "docs/guides/nodes.md",
		"node {node} has not finished checking its data for corruption after {time}",
		"see redoubt node scrub {node}; if target.scrub.rate is set, raise or remove it")
	DeletionPending = define("deletion-pending", Notice, "docs/guides/approvals.md",
		"{request}", "")
	RequestPending = define("request-pending", Notice, "docs/guides/approvals.md",
		"{request}", "")
	MoreRequestsPending = RequestPending.variant(Notice,
		"{count} more requests are pending",
		"run redoubt request list")
	PolicyUnmatched = define("policy-unmatched", Warning, "docs/guides/policies.md",
		"policy {policy} no longer matches any group; it used to match {groups}",
		"correct the policy's match or the labels; if the policy is no longer needed, run redoubt policy remove {policy}")
	PolicyHeld = define("policy-held", Notice, "docs/guides/policies.md",
		"the policies ask for weaker protection of {groups}, which the site holds back",
		"for details, run redoubt policy status; correct the policies or labels, or run redoubt policy accept")
	OneNode = define("one-node", Notice, "docs/guides/small-sites.md",
		"no redundancy: the secondary site has one node, so all recovery points are lost if {node} loses its disk",
		"to add a node, run `redoubt token create --role target` on a node, and redoubt join on the new server")
	TwoNodes = define("two-nodes", Notice, "docs/guides/small-sites.md",
		"the secondary site has two nodes, so replication and failovers stop while either is down",
		OneNode.hint)
	FewNodes = define("few-nodes", Notice, "docs/guides/small-sites.md",
		"new segments are stored as {data}+{parity} shards, because the group's redundancy of {wanted data}+{wanted parity} needs {count} nodes",
		OneNode.hint)
	Growing = define("growing", Warning, "docs/guides/small-sites.md",
		"{count} of {all} segments are not fully redundant yet, because they were stored before nodes were added",
		"the nodes copy them automatically; keep all nodes running until they have finished")
	Degraded = define("redundancy", Warning, "docs/guides/nodes.md",
		"{count} of {all} segments are not fully redundant",
		"run `redoubt node list` to see which nodes are down")
	NoRedundancy = Degraded.variant(Critical,
		"{count} of {all} segments have no redundancy left: if one more shard is lost, they cannot be read",
		Degraded.hint)
	SegmentsLost = Degraded.variant(Critical,
		"{count} of {all} segments are lost in whole or in part, because too few intact shards remain; recovery points that need the lost parts cannot be read completely",
		"the host sends again what the newest point lacks. If it does not, and its disks are intact, run `redoubt resync {group}`. Then run `redoubt retention accept-loss {group}`. "+
			"If you need no old point, and the group has no lock or hold and the site does not delay deletions, you can instead run `redoubt group "+
			"unprotect {group} --delete-points`, then redoubt group protect {group}. If the resync cannot finish, delete the "+
			"points, or protect the disks under a new group name")
	SegmentsLostUncommitted = Degraded.variant(Critical, SegmentsLost.text,
		"if the production disks cannot be read, choose a readable recovery point with `redoubt failover change {group} --at TIME`, "+
			"or return to the host's disks with `redoubt failover cancel {group}`. Both continue without the writes made since the failover")
	SegmentsLostFailedOver = Degraded.variant(Critical, SegmentsLost.text,
		"the serving node stores again what it has a copy of. The host cannot send the rest while the group is failed over, but its disks may still have it: see docs/emergency/quorum-lost.md. "+
			"Otherwise restore the unreadable files from a backup, or from an earlier recovery point that you open with `redoubt failover test {group} --at TIME`. "+
			"Once the lost blocks have been overwritten or discarded, run `redoubt retention accept-loss {group}`")
	OldSegmentsLost = Degraded.variant(Warning,
		"{count} of {all} segments are lost in whole or in part: older recovery points may lack data, but the newest point is intact",
		"`redoubt points {group}` marks these points; to give them up and clear this warning, run redoubt retention accept-loss {group}")
	Unreadable = define("unreadable", Critical, troubleshooting,
		"the newest recovery point cannot be opened on this node: {error}",
		Degraded.hint+"; to try an earlier recovery point, run redoubt failover test {group} --at TIME")
	Healing = define("healing", Warning, troubleshooting,
		"{writer} has been asked to send the lost data again; recovery points made after that are complete",
		"this needs no action while the host is replicating")
	HealingFailedOver = Healing.variant(Warning, Healing.text, "this needs no action while that node is running")
	CannotHeal        = Healing.variant(Critical,
		"the lost data is not sent again: {cause}",
		"check the data on the host, and restore what is damaged from a backup; if this alert remains, run `redoubt resync {group}`, which copies the host's disks as they are")
	CannotHealFailedOver = Healing.variant(Critical, CannotHeal.text,
		"the host's disks may still have the data: see docs/emergency/quorum-lost.md. Otherwise restore the unreadable files from a backup")
	MassEncryption = define("mass-encryption", Critical, "docs/guides/ransomware.md",
		"the disks may be under attack by ransomware: writes that look like mass encryption were detected at {time}, and the last clean recovery point is estimated to be {position}",
		"check the files on the host; to open the disks as they were before, run `redoubt failover test {group} --at latest-clean`; for details, run redoubt suspicion list {group}")
	DetectionFailing = define("detection-failing", Warning, "docs/guides/ransomware.md",
		"the detection of mass encryption keeps failing, and may miss an attack: {error}",
		"check the nodes with `redoubt node list`; `redoubt suspicion list {group}` shows how far detection has got")
	CheckFailed = define("check-failed", Critical, "docs/guides/test-failovers.md",
		"the last recovery check (named {script}) failed at recovery point {epoch}:{lsn}",
		"run `redoubt check receipt {group}` for details, then check an earlier recovery point")
	CheckNotRun = define("check-not-run", Warning, "docs/guides/test-failovers.md",
		"the last recovery check (named {script}, on node {node}) could not examine the disks",
		"run `redoubt check receipt {group}` to see why the check could not run")
	RetentionStopped = define("retention", Warning, "docs/guides/retention.md",
		"old recovery points are not being pruned: {cause}",
		"for details, run redoubt retention show {group}")
	CompactionBehind = define("compaction-behind", Warning, "docs/guides/retention.md",
		"history has waited {time} for compaction, so it takes more space and is slower to read",
		"this is normal after an upgrade, while the time falls; otherwise check that all nodes are up and have free space: redoubt node list")
	DocumentUnreadable = define("document-unreadable", Critical, troubleshooting,
		"{error}", "")
	AlertFailing = define("alert-failing", Warning, "docs/guides/alerts.md",
		"the alert channel {channel} fails: {error}",
		"run `redoubt alert test {channel}` for details, then fix the receiver or run redoubt alert setup again")
)

// The archive.
var (
	ArchiveMissing = define("archive-missing", Warning, "docs/guides/archive.md",
		"a policy asks for the group to be archived, but the site has no archive",
		"see redoubt archive setup --help")
	ArchiveFailing = define("archive-failing", Warning, "docs/guides/archive.md",
		"archiving fails: {error}", "")
	ArchiveAbandoned = define("archive-abandoned", Warning, "docs/guides/archive.md",
		"the request to archive point {point} was given up: {error}",
		"fix the cause, and repeat the request with redoubt archive now {group}")
	ArchiveLate = define("archive-late", Warning, "docs/guides/archive.md",
		"no point has been archived for more than two intervals of the schedule \"{schedule}\"",
		"if uploads are too slow, raise the archive's --rate or the policy's interval; see redoubt archive status {group}")
	ArchiveDamaged = define("archive-damaged", Warning, "docs/guides/archive.md",
		"the archive is damaged: {damage}",
		"if the newest point is damaged, the next upload sends the lost data again; to start it now, run redoubt archive now {group}")
	ArchiveUnverified = define("archive-unverified", Warning, "docs/guides/archive.md",
		"the archive cannot be verified: {error}",
		"check that the archive's credentials may list and read the bucket")
	ArchiveLimited = define("archive-limited", Warning, "docs/guides/archive.md",
		"archived points are kept for less time than the schedule \"{schedule}\" asks, because the site's maximum is shorter",
		"shorten the policy's archive.keep or its tiers, or set up the archive again with a longer --max-keep")
	ArchiveUpkeep = define("archive-upkeep", Warning, "docs/guides/archive.md",
		"the daily check of the archive's bucket fails: {error}", "")
)

// Relays.
var (
	RelaySilent = define("relay-away", Warning, "docs/guides/relays.md",
		"relay {relay} has not reported since {time}",
		"check that the relay is running and reachable; if it is permanently gone, replace it in source.targets by another relay or a node")
	RelayUnusable = RelaySilent.variant(Warning,
		"relay {relay} cannot be used: {error}",
		RelaySilent.hint)
	RelayLink = define("relay-link", Warning, "docs/guides/relays.md",
		"relay {relay} cannot reach the secondary site: {error}",
		"check the network link and the relay.targets setting")
	RelayFilling = define("relay-room", Rising, "docs/guides/relays.md",
		"relay {relay} will be full in about {time}",
		"restore the link, or raise relay.room; once the relay is full, the hosts' journals fill up and each group's journal.on_full setting applies")
	RelayNearlyFull = RelayFilling.variant(Warning,
		"relay {relay} has used {used} of its {room} of space for storing writes",
		RelayFilling.hint)
	RelayFull = define("relay-full", Critical, "docs/guides/relays.md",
		"relay {relay} has no free space for the writes of one or more groups: {used} of {room} are used",
		RelayFilling.hint+". If the file system of the relay's data_dir is nearly full, free up space there")
	RelayFullForGroup = RelayFull.variant(Warning,
		"relay {relay} has no free space for this group",
		RelayFilling.hint)
	RelayLost = define("relay-lost", Warning, "docs/guides/relays.md",
		"relay {relay} has lost the writes that it had stored for forwarding: {cause}",
		"check that the relay's data_dir is correct and mounted; the hosts resend their writes automatically")
	RelayLostForGroup = RelayLost.variant(Warning,
		"relay {relay} has lost the writes that it had stored for forwarding",
		"the host resends the writes that are still in its journal; writes that were held only by the relay leave a gap in the recovery points")
	RelayCopies = define("relay-copies", Warning, "docs/guides/relays.md",
		"only {count} of the {required} required relays receive the group's writes",
		"start or add relays in source.targets until as many are running as the setting relay_copies requires; until then the journal keeps the writes")
	RelayAwaited = define("relay-awaited", Critical, "docs/guides/relays.md",
		"replication waits until {time} for an unreachable relay that holds {count} writes",
		"start the relay, or shorten relay_wait; when the wait is over, the host sends the changed blocks, and these writes get no recovery points")
	RelayStranded = define("relay-stranded", Warning, "docs/guides/relays.md",
		"relay {relay} holds {size} of writes to {name} that the secondary site cannot keep, even as a branch{cause}",
		"if you do not need these writes, run this on the relay: redoubt relay remove {host}/{name}")
)

// Clocks, certificates and keys.
var (
	Clock = define("clock", Warning, troubleshooting,
		"the clock of {writer} is {skew} {direction} the secondary site's clock",
		"synchronise the clocks of both sites with NTP; until then, recovery points get their times from the clock that is behind")
	FutureTimes = define("times", Warning, "docs/guides/recovery-points.md",
		"the newest recovery points have times up to {lead} in the future, because a clock was ahead when they were stored",
		"the times of new recovery points become correct once the clock catches up with them; until then, choose recovery points by position (EPOCH:LSN), as listed by redoubt points {group}")
	RetentionClock = define("retention-clock", Warning, "docs/guides/retention.md",
		"the system clocks jumped forward; to avoid pruning too early, the retention policy uses a time that is {lag} behind those clocks",
		"check the clocks of both sites; if they are correct, run redoubt retention confirm {group}")
	CertificateExpires = define("certificate", Rising, "docs/guides/certificates.md",
		"the certificate of {holder} expires on {day}, in {time}; connections that use it will then fail",
		"run `redoubt renew` on the certificate's holder, or issue a new certificate and replace its files; no restart is needed (see docs/guides/certificates.md)")
	CertificateExpired = CertificateExpires.variant(Critical,
		"the certificate of {holder} expired on {day}: all connections that use it are refused",
		CertificateExpires.hint)
	OpenKey = define("open-key", Warning, "docs/guides/certificates.md",
		"every local user can read this daemon's private key",
		"run `chmod 600 {path}`; if the key may have been copied, revoke its certificate (see docs/guides/certificates.md)")
	KeyMissing = define("key-missing", Critical, "docs/guides/encryption.md",
		"{error}", "")
	KeyFile = define("key-file", Warning, "docs/guides/encryption.md",
		"this node would be unable to open its keys after a restart: {error}", "")
)

// Shares over iSCSI.
var (
	ShareFailed = define("share-failed", Critical, troubleshooting,
		"the iSCSI share of disk {disk} does not work: {cause}", "")
	TestShareFailed = ShareFailed.variant(Warning,
		"the iSCSI share of disk {disk} of a test failover does not work: {cause}", "")
	SharesUnreadable = ShareFailed.variant(Critical,
		"no disk of the group is shared over iSCSI: {error}", "")
	ShareRenamed = define("share-renamed", Warning, "docs/guides/windows.md",
		"this host went down and may have lost unflushed writes, so disk {disk} is now the iSCSI target {target}, which no server has connected to yet",
		"restart the server that used the disk, unless it went down too, and connect it to the new target; redoubt export list {group} shows its address")
	ShareNotAtSite = define("share-not-at-site", Warning, troubleshooting,
		"disk {disk} would not be shared over iSCSI after a failover, because the secondary site has no initiators for it",
		"on a node, run `redoubt disk share {group} {disk} --initiator IQN` with the name of the computer that takes over")
)

// NeededNodeHint says what to do about a silent node whose shards the others cannot rebuild.
const NeededNodeHint = "start redoubtd on that node. If only its disk is left, read it with redoubt rescue. " +
	"If it is lost for good, run `redoubt node remove NODE --force`, whose error message explains how to give up that data"

// newJournalHint says how to make reverse replication start again with a comparison of the disks.
const newJournalHint = "stop redoubtd on the protected host, move the directory named journal out of DATA_DIR/groups/{group}, " +
	"create the file without-journal in the group's directory, and start redoubtd; the host's blocks that differ from the failed-over disks are kept as a branch"
