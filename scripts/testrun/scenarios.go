package main

// scenarios are the system tests with real daemons, by subject. CI runs the basic ones for every change
// to code, so add a test there only in place of another.
var scenarios = []*group{
	{
		name: "Basic scenarios",
		tier: system,
		tests: map[string]string{"systest": `TestAnyPointIsTheModels TestAnyTargetKilled TestASecondPersonMustApprove TestBadNBDClients TestBookmarksAndChecks
			TestAHostAsksANodeForItsLossReceipt TestAReusedNameNeverSelectsTheOlderBookmark
			TestBranchAfterOverflow TestDeletionsWaitAndCanBeUndone TestDiskGrows TestDisksComeAndGo TestDoctor
			TestEveryCallIsTriedAgainstALock TestExportToFile TestFailbackIsProven TestFilesComeBackToTheHost
			TestHealthWithoutAMajority TestHostHealsTheHistory TestLeaseEnds TestMarkerIsInNoFileOfANode TestNodesComeAndGo
			TestOneNodeFailsOverAndBack TestPlannedRunAndFailback TestProductionSurvivesItsNode TestRelayCarriesFailovers
			TestRestartUnderLoad TestSourceKilledAgainAndAgain TestSplitBrain TestVerify TestWhatIsNotAllowedIsRefused`},
		always: true,
	},
	{
		name:   "The runbooks for a failover and a failback",
		tier:   system,
		tests:  map[string]string{"systest": `TestFailoverRunbooks`},
		always: true,
		code: []string{
			"docs/emergency/failback.md", "docs/emergency/planned-failover.md", "docs/emergency/primary-lost.md",
			"docs/emergency/production-node-lost.md", "docs/emergency/replace-disk.md", "docs/emergency/replace-host.md",
		},
	},
	{
		name: "NBD clients and the host's journal",
		tier: system,
		tests: map[string]string{"systest": `TestFioVerifies TestFourGiBOfZeros TestFullDiskUnderTheJournal TestFullJournalBlocks TestNBDOverTLS
			TestReconnectAfterKill TestStandardClients`},
		code: []string{
			"blockdev/", "journal/", "source/nbd.go", "source/servedkind.go", "source/writer.go", "source/open.go", "source/limit.go",
			"internal/base/vfs/",
		},
	},
	{
		name: "Reloading and restarting a daemon",
		tier: system,
		tests: map[string]string{"systest": `TestMisspeltConfiguration TestNothingIsLeftBehind TestReloadBesideAHungArchive TestReloadWithAnotherConfiguration
			TestReloadWithoutAProgram TestRestartKeepsTheOrder TestRestartThroughTheDescriptorStore TestSocketActivation`},
		code: []string{
			"internal/base/handover/", "internal/daemon/daemon.go", "internal/daemon/restart.go", "internal/daemon/shutdown.go",
			"internal/daemon/cleanup.go", "internal/daemon/source.go", "internal/daemon/target.go", "internal/site/config/", "source/handover.go",
			"source/stop.go", "blockdev/server.go", "cmd/redoubtd/",
		},
	},
	{
		name: "The sites that each release stored",
		tier: system,
		tests: map[string]string{"systest": `TestStoredCompaction TestStoredEnrolment TestStoredHistory TestStoredProduction TestStoredSafeguards
			TestStoredStandbyLog`},
		code: []string{
			"journal/", "source/", "ship/", "target/", "cluster/", "compare/", "policy/", "timeline/", "internal/archive/", "internal/base/cryptfs/",
			"internal/base/jsonfile/", "internal/base/pki/", "internal/base/secret/", "internal/daemon/groups/", "internal/disk/digest/",
			"internal/disk/trust/", "internal/install/enrol/", "internal/monitor/events/", "internal/relay/spool/", "internal/safeguard/",
			"internal/site/document/", "systest/stored", "systest/testdata/stored/", releasesFile,
		},
	},
	{
		name: "Upgrading a running site from the last release",
		tier: system,
		tests: map[string]string{"systest": `TestUpgradeAfterKill TestUpgradeEnrolledAfterKill TestUpgradeEnrolledByReload TestUpgradeKeepsProduction
			TestUpgradeKeepsSafeguards TestUpgradeKeepsShares TestUpgradeKeepsStoredChecksums TestUpgradeRelayFirst TestUpgradeSourceFirst
			TestUpgradeTargetsFirst`},
		code: []string{
			"ship/", "cluster/", "compare/", "source/shares.go", "target/digests.go", "target/export/", "target/peers/", "target/shards/",
			"internal/base/handover/", "internal/base/netmux/", "internal/base/oldpeer/", "internal/base/rpc/", "internal/base/version/",
			"internal/base/wire/", "internal/daemon/restart.go", "internal/disk/digest/", "internal/install/enrol/", "internal/relay/",
			"internal/safeguard/", "internal/share/sharing/", "systest/upgrade", releasesFile,
		},
	},
	{
		name: "First copies, catching up and resynchronising",
		tier: system,
		tests: map[string]string{"systest": `TestADiskLeavesBeforeTheGapEnds TestCatchUpGoesOn TestCatchUpResumes TestCatchUpSurvivesKills
			TestFirstCopyAndLimitAtRunTime TestFirstCopyAtATime TestInitialCopySurvivesKills TestLostIdentity
			TestLowLimitAndTheFirstPoint TestOverflowBesideDisksThatComeAndGo TestOverflowCostsNoPoint
			TestOverflowDuringTheFirstCopy TestPauseAndResume TestResyncResumes TestResyncSurvivesKills
			TestResyncUsesOnlyCurrentChecksums`},
		code: []string{
			"journal/", "ship/", "source/", "link/", "seed/", "compare/", "internal/disk/diskcopy/", "internal/disk/dropped/", "target/admit.go",
			"target/deliver", "target/identity.go", "target/ingest.go", "target/resync", "target/secondhost.go", "target/stream",
			"target/sumsweep.go", "cmd/redoubt/resync.go", "cmd/redoubt/seed", "cmd/redoubt/link.go",
		},
	},
	{
		name:  "Writes that a relay holds during a failover",
		tier:  system,
		tests: map[string]string{"systest": `TestDeliveredWritesAreNotLost TestRelayIsBypassed TestSiteIsLostWhileWritesAreEntrusted`},
		code: []string{
			"internal/relay/", "ship/", "source/entrust.go", "source/relaying.go", "target/deliver", "target/recall.go",
			"target/export/failover.go", "target/export/planned.go",
		},
	},
	{
		name: "Verification and healing",
		tier: system,
		tests: map[string]string{"systest": `TestBackgroundPassContinuesAfterRestarts TestDamagedHostDoesNotHealSilently TestDamagedProductionReachesTheHost
			TestLostSegmentsAreSaidAndShippedAgain TestMendWhatVerifyFinds TestProductionHealsTheHistory TestRepairOfTheSource
			TestVerifyContinuesAfterARestart`},
		code: []string{
			"compare/", "internal/disk/digest/", "internal/disk/trust/", "internal/disk/verifyschedule/", "source/verify", "source/heal.go",
			"source/repair.go", "source/trust.go", "source/damage.go", "target/compare.go", "target/digests.go", "target/heal.go",
			"target/verified.go", "target/export/", "internal/daemon/service/verify", "cmd/redoubt/verify.go", "cmd/redoubt/repair.go",
		},
	},
	{
		name: "Storing history while nodes fail",
		tier: system,
		tests: map[string]string{"systest": `TestAnyTwoOfFiveGone TestChaos TestCommitSurvivesKillsAtEachStep TestFullNode TestManyGroups TestOwnerHangs
			TestSecondSiteGoesDown TestSiteYear`},
		code: []string{
			"cluster/", "target/commit.go", "target/ingest.go", "target/open.go", "target/packs.go", "target/replace.go", "target/space.go",
			"target/store.go", "target/write.go", "target/gc/", "target/history/", "target/index/", "target/peers/", "target/repair/",
			"target/scrub/", "target/segment/", "target/shards/", "target/thin/", "target/view/", "internal/base/rpc/", "internal/base/netmux/",
			"internal/base/wire/",
		},
	},
	{
		name: "Adding, replacing and removing nodes",
		tier: system,
		tests: map[string]string{"systest": `TestLastNodeGivesItsDataBack TestLosingTheFirstNodeWhileGrowingIsCritical TestOneNodeGrowsToThree
			TestOneNodeIsReplaced TestOwnerDrained TestRemovingTheProductionNodeNeedsConsent`},
		code: []string{
			"cluster/", "target/acceptloss.go", "target/replace.go", "target/repair/", "internal/daemon/service/node", "cmd/redoubt/node",
		},
	},
	{
		name: "Test, planned and unplanned failovers",
		tier: system,
		tests: map[string]string{"systest": `TestChecksBeforeFailoverAndFailback TestCleanupReachesOtherNodes TestExportSurvivesKill TestFailoverDuringCatchUp
			TestFailoversNeedAcceptance TestHydrationSurvivesKill TestJobSparesALateClient TestJobsSurviveKills TestLowLimitAndFence TestLowLimitAndPlannedFailover
			TestMovesFlushMountedFileSystems TestNamesOfTestFailoversAreUsedOnce TestOrdersWithoutAQuorum
			TestPlannedFailoverCalledOff TestReopenedTestFailoverIsPinned TestRollbackOutlivesItsCaller TestUnplannedFailoverOfASourceThatAnswers
			TestUnplannedFailovers`},
		code: []string{
			"target/export/", "target/lease.go", "target/readable.go", "cluster/catalog/", "cluster/operation/", "source/authority.go",
			"source/fenced.go", "source/lease.go", "source/planned.go", "source/role.go", "source/transitions.go", "internal/disk/clientcache/",
			"internal/daemon/service/consequences", "internal/daemon/service/failover", "internal/daemon/service/preflight", "internal/daemon/service/quorum.go",
			"internal/daemon/service/rollback.go", "internal/daemon/service/testfailover.go", "cmd/redoubt/cancel.go", "cmd/redoubt/commit.go",
			"cmd/redoubt/failover", "cmd/redoubt/planned.go", "cmd/redoubt/preflight.go", "cmd/redoubt/rollback.go", "cmd/redoubt/unplanned.go",
		},
	},
	{
		name: "Production at the secondary site",
		tier: system,
		tests: map[string]string{"systest": `TestAbsentHostDoesNotStopProduction TestClientsFollowProduction TestDiskHasOneWriter TestFailedOverDiskGrows
			TestForwardedClientOutlivesARestart TestMassFailover TestMoveKeepsTheOnlyGoodCopy TestNodeOutlastsALackOfDescriptors
			TestOldCopyGoesWhenTheNewNodeHasEverything TestOlderProductionIsLostToo TestProductionLeavesAHungLeader
			TestProductionLeavesAnExhaustedNode TestProductionLostBeforeTheCommit TestProductionMissedAtAnotherNode
			TestProductionMovesUnderLoad TestProductionOlderThanStored TestProductionOlderThanTheOldPrimary
			TestProductionOnTwoNodes TestProductionOutgrowsItsNode TestProductionOutlastsMissingShards TestProductionsNodeIsDead
			TestSequentialWritesSkipTheOverlay TestTakeoverDisconnectsClientsOnAllNodes`},
		code: []string{
			"target/export/", "blockdev/forward.go", "blockdev/gateway", "blockdev/lend.go", "cluster/condition.go", "internal/daemon/gateway.go",
			"internal/site/placement/", "internal/daemon/service/placement.go", "internal/daemon/service/production.go",
			"internal/daemon/service/unstored.go", "cmd/redoubt/failovermove.go",
		},
	},
	{
		name: "Failbacks",
		tier: system,
		tests: map[string]string{"systest": `TestFailbackFromDamagedProduction TestFailbackToAHostThatDies TestLostJournalOfAFencedSource TestNewHostWithDevices
			TestOldClientsAfterAFailback TestRestoredHostIsNotTakenForEqual TestReverseIsAwaitedAtAnotherNode
			TestWayBackAfterOverflow TestWayBackSurvivesKills TestWayBackToADamagedDisk TestWayBackToAJournalThatLooksEqual
			TestWayBackToALostJournal TestWayBackToANewDisk TestWayHomeFromAnOlderEpoch`},
		code: []string{
			"target/export/", "source/", "ship/", "compare/", "cluster/catalog/transitions.go", "internal/daemon/service/failback.go",
			"internal/daemon/service/ways.go", "cmd/redoubt/failback.go", "cmd/redoubt/reverse.go", "cmd/redoubt/groupadopt.go",
		},
	},
	{
		name: "Branches and receipts of lost writes",
		tier: system,
		tests: map[string]string{"systest": `TestBranchAfterACatchUp TestBranchAfterAResync TestBranchAfterAResyncWithoutTheImage TestBranchKeepsAGrownSize
			TestBranchOfADiskGrownWithData TestBranchOfADiskWhoseGrowthWasForgotten TestBranchOfAForgottenEpoch
			TestBranchOfAGrownDisk TestForeignWriteIsSavedBeforeReversing TestForeignWritesAreSavedAfterProductionHasGrown
			TestForgottenGroupIsProtectedAgain TestLastCopyIsAtTheOldPrimary TestReceiptOfAForgottenEpoch
			TestReplicaAheadOfWhatIsStored TestSecondaryOfBeforeAFailback TestSiteIsLostAfterAFailover`},
		code: []string{
			"target/export/", "target/branchpin.go", "target/receipt.go", "target/register.go", "source/", "journal/branch",
			"internal/disk/branch", "internal/restore/receipt/", "internal/daemon/service/branches.go", "cmd/redoubt/branch.go",
			"internal/daemon/service/consequences_points.go", "cmd/redoubt/receipt.go",
		},
	},
	{
		name: "Managing groups and their disks",
		tier: system,
		tests: map[string]string{"systest": `TestADeletedGroupComesBack TestDeletedPointsAreGone TestDisksAreManagedFromANode TestGroupChangesGoUnnoticed
			TestGroupCommandsAreKilled TestListsOfDisksThatCameAndWent TestUnprotectAndProtectAgain TestWhoMayChangeGroups`},
		code: []string{
			"internal/daemon/groups/", "internal/site/groupspec/", "source/add", "source/grow.go", "source/host.go", "source/removegroup.go",
			"source/roster.go", "internal/daemon/service/groups.go", "internal/daemon/service/hostdisks", "cmd/redoubt/disk.go",
			"cmd/redoubt/diskgrow.go", "cmd/redoubt/diskrem", "cmd/redoubt/group", "cmd/redoubt/protect.go",
		},
	},
	{
		name: "Policies, plans and repeated commands",
		tier: system,
		tests: map[string]string{"systest": `TestPlanSurvivesItsNode TestPlansAndHostsFollowAReplacedNode TestPolicyReachesAllGroups
			TestSettingsCommandsCanBeRepeated`},
		code: []string{
			"plan/", "policy/", "internal/base/effect/", "internal/daemon/policies.go", "internal/daemon/service/plan",
			"internal/daemon/service/policies.go", "internal/daemon/service/repeat.go", "cmd/redoubt/plan.go", "cmd/redoubt/plancommit.go",
			"cmd/redoubt/planrun.go", "cmd/redoubt/policy", "cmd/redoubt/repeat.go",
		},
	},
	{
		name: "Delays and approvals",
		tier: system,
		tests: map[string]string{"systest": `TestABranchIsDroppedAfterTheDelay TestCallsThatNeedApprovalAreHeld TestHintsNameThePendingRequest
			TestSafeguardsDoNotLockTheOwnerOut`},
		code: []string{
			"internal/safeguard/requests/", "internal/site/calls/", "internal/daemon/service/requests.go", "internal/daemon/service/safeguards",
			"cmd/redoubt/request.go", "cmd/redoubt/safeguards.go",
		},
	},
	{
		name: "Encryption, ransomware and offline tools",
		tier: system,
		tests: map[string]string{"systest": `TestEncryptionIsDetectedAndUndone TestExportSparesAServedImage TestKeysFromUpgradeToRescue
			TestLatestCleanInChecksPlansAndRescue TestMarkerIsFoundWithoutEncryption TestOfflineTools`},
		code: []string{
			"internal/base/cryptfs/", "internal/base/secret/", "internal/safeguard/keyring/", "internal/safeguard/detect/",
			"internal/safeguard/suspicion/", "internal/restore/diskrescue/", "internal/restore/imagefile/", "internal/daemon/detection.go",
			"internal/daemon/keys.go", "target/keys.go", "target/rescue/", "timeline/", "internal/daemon/service/keys.go",
			"internal/daemon/service/suspicions.go", "cmd/redoubt/catalog.go", "cmd/redoubt/export", "cmd/redoubt/index.go",
			"cmd/redoubt/journal.go", "cmd/redoubt/key.go", "cmd/redoubt/rescue.go", "cmd/redoubt/segment.go", "cmd/redoubt/suspicion.go",
		},
	},
	{
		name: "Creating a site, certificates and signing in",
		tier: system,
		tests: map[string]string{"systest": `TestApproversSignInAgain TestAuthorityUnderLoad TestConsoleOfATeam TestDemoOpensTheConsole TestFirstCommandOutlastsTheDefaults
			TestJoinWarnsOfAFirewall TestSiteInitCorrectsItsAddress TestSiteInitPrintsTheRecoveryKeyOnce
			TestSpareCertificateCommandsNobody TestStrangersAtThePort`},
		code: []string{
			"internal/install/", "internal/base/pki/", "internal/base/netmux/", "internal/daemon/certificates.go", "internal/daemon/console.go",
			"internal/daemon/enrolment.go", "internal/daemon/newsite.go", "console/", "demo/", "internal/daemon/service/enrolment.go",
			"internal/daemon/service/reachability.go", "internal/daemon/service/signin.go", "cmd/redoubt/ca.go", "cmd/redoubt/console",
			"cmd/redoubt/demo.go", "cmd/redoubt/join.go", "cmd/redoubt/setup.go", "cmd/redoubt/site.go", "cmd/redoubt/token.go",
		},
	},
	{
		name: "Status, health and the terminal",
		tier: system,
		tests: map[string]string{"systest": `TestHealthOfARefusedHost TestHealthOfChecksAtBothSites TestOnlyASoundPointOfAProtectedGroupPassesATest TestTerminal
			TestWatchSite`},
		code: []string{
			"admin/health", "internal/site/health/", "internal/site/checklist/", "target/check/", "internal/daemon/service/checklist.go",
			"internal/daemon/service/health", "internal/daemon/service/status.go", "internal/daemon/service/watch.go", "cmd/redoubt/confirm.go",
			"cmd/redoubt/progress.go", "cmd/redoubt/screen.go", "cmd/redoubt/status", "cmd/redoubt/terminal.go", "cmd/redoubt/watch.go",
		},
	},
	{
		name: "Restoring files, and searching for the last good point",
		tier: system,
		tests: map[string]string{"systest": `TestBisect TestBisectByAFile TestFilesDiff TestFilesOfAMountedFileSystem TestMissingFileWarnsOfFastCommits
			TestRestoreFileRunbook TestRestoreSaysWhatItDoesAndLeaves TestRestoreSeesWhatTheHostHasWritten TestVersionsOnExt4`},
		code: []string{
			"internal/restore/bisect/", "internal/restore/file", "internal/restore/guestfs/", "admin/readtree.go",
			"internal/daemon/service/bisect", "internal/daemon/service/files", "cmd/redoubt/checkbisect.go", "cmd/redoubt/files",
			"docs/emergency/restore-file.md",
		},
	},
	{
		name:  "The runbooks for a lost quorum and a lost node",
		tier:  system,
		tests: map[string]string{"systest": `TestProductionNodeLostRunbook TestQuorumLostRunbook`},
		code: []string{
			"docs/emergency/quorum-lost.md", "docs/emergency/production-node-lost.md", "systest/reader_test.go", "cluster/", "target/export/",
			"internal/daemon/service/quorum.go", "cmd/redoubt/nodealone.go",
		},
	},
	{
		name:  "The runbooks for two lost sites, ransomware and starting over",
		tier:  system,
		tests: map[string]string{"systest": `TestBothSitesLostRunbook TestRansomwareRunbook TestStartingOver`},
		code: []string{
			"docs/emergency/both-sites-lost.md", "docs/guides/ransomware.md", "docs/guides/remove.md", "systest/reader_test.go",
			"internal/archive/", "internal/safeguard/suspicion/", "cmd/redoubt/archive",
		},
	},
	{
		name:  "The daemons' side of iSCSI shares, with a stand-in for the agent",
		tier:  system,
		tests: map[string]string{"systest": `TestShareAfterATakeover TestShareIdentityFollowsTheGeneration TestShareSettings TestShareThatDoesNotStart`},
		code: []string{
			"internal/share/", "internal/daemon/shares.go", "internal/daemon/service/shares.go", "source/shares.go", "cmd/redoubt/diskshare.go",
		},
	},
}
