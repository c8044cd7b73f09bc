package main

import "time"

const (
	tableFile = "scripts/testrun/tiers.go"
	// systemTests is the package whose tests must all be named in the table.
	systemTests = "systest"
)

// tier decides when a test runs. Each test is in exactly one, and "make test-all" runs all but those for Proxmox and the benchmarks.
type tier string

const (
	unit     tier = "unit"     // make test: needs only Go, and no root
	system   tier = "system"   // make test-system: may need root and the tools of deps.sh --system
	platform tier = "platform" // make test-platform
	broken   tier = "broken"   // CI runs those whose file changed
	long     tier = "long"     // only make test-all
	proxmox  tier = "proxmox"  // only make test-proxmox: needs a real Proxmox VE node
	bench    tier = "bench"    // only run by name, as docs/plan/performance.md says: they print figures, and judge none
)

// group is tests of one tier that run in the same way.
type group struct {
	name    string // the subject, which the report prints with the group's time
	tier    tier
	tests   map[string]string // by package: names, separated by white space
	args    []string          // further flags of the test binary
	timeout time.Duration     // for each test; 0 means testTimeout

	// code has rules (see matches) for the files whose change makes CI run the group. A group of the
	// system tier that has none follows the folders of its packages.
	code []string
	// always makes CI run the group for every change, except for one of documents alone.
	always bool
	// sample limits what code and always select to these tests or subtests. CI runs the others only
	// when their own file changes. A platform group's sample is one test.
	sample string

	// subtests is a pattern of files in the package. Each is the name of a subtest that runs in its own process.
	subtests string
}

// racePackages, with the packages below them, also run under the race detector.
var racePackages = []string{
	"admin", "blockdev", "cluster", "internal/daemon/groups", "internal/daemon/service", "compare", "console",
	"internal", "journal", "link", "plan", "policy", "ship", "source", "target",
}

// raceExempt are slow tests in those packages that read files offline, in one goroutine.
var raceExempt = []string{"TestVerifyFindsDamage", "TestVerifyFindsDamageOfTheMetaFiles"}

// raceSlow are tests that need over 20 s of CPU under the race detector. Only
// "make test-all" runs them there.
var raceSlow = []string{
	"TestAnyNodesRemoved", "TestAnyShardsDamaged", "TestBranchesAgeAndGo", "TestFlippedBits", "TestHistory",
	"TestHistoryIsLevelled", "TestHolesTakeFewRequests", "TestLieAndCutRecovery",
}

// raceScenarios also run with daemons that are built with the race detector.
var raceScenarios = []string{"TestPlannedFailover", "TestReverseShipsWhatDiffers"}

// withLibvirt adds the code on which all tests with libvirt depend.
func withLibvirt(code ...string) []string {
	return append(code, "internal/vm/libvirt/", "internal/vm/definition.go", "internal/vm/label.go", "internal/vm/media.go",
		"internal/vm/slots.go", "internal/vm/state.go", "systest/virt/", "systest/vmbed_test.go")
}

// tiers lists all system tests, and the package tests that are not in the unit tier. The scenarios
// with real daemons are in scenarios.go.
var tiers = append([]*group{
	{
		name: "Scenarios that need only the two programs, and tests of the test code",
		tier: unit,
		tests: map[string]string{
			"systest": `TestCancelledFailover TestCorpusJudgeSeesDifferences TestEnrolment TestEveryBreakageApplies
				TestGroupByCommands TestLostJournal TestOnlyTheExpectedFailureIsADetection
				TestPlannedFailover TestPolicyFromPutToDelete TestReceiptFollowsThePoint TestReverseShipsWhatDiffers`,
		},
	},
	{
		name: "Package tests that need root or other programs, or are slow",
		tier: system,
		tests: map[string]string{
			"blockdev": `TestAnImageGivesUpDirectWritesThatAreRefused TestDirectWritesBesideReadAhead TestFioVerify TestQEMUFollowsMoves
				TestFormats TestTwoLoopDevicesOverOneFile
				TestLoopDeviceOverAWatchedImage TestWatchedBlockDevice TestWriteToPartitionOfWatchedDevice
				TestDeviceWithAWriterWithoutLocks TestImageBehindALoopDevice TestImageOfAVirtualMachine TestNbdcopyBothWays TestNbdinfo
				TestNbdshIllegal TestQemu TestReadOnlyDevice TestSectorsOfADevice TestTLSRealClients
				TestTrimIsOfferedWhereItCostsNothing TestWhatTheCacheHasIsWrittenThere`,
			"cluster": `TestLogGoesOnWhenFilesCanBeMadeAgain TestLogGoesOnWhenThereIsRoomAgain
				TestLogHasRoomOnAFullDisk TestUnwrittenSnapshotsLeaveNothing`,
			"cmd/redoubtd":            `TestAllowQEMUKeepsTheAdministratorsRules TestEaseScheduler TestUninstall`,
			"demo":                    `TestModelFollowsAKernelFileSystem`,
			"internal/daemon/service": `TestDiffReadsOnlyChangedFiles`,
			"internal/daemon/metrics": `TestPromtoolAcceptsTheRules TestPromtoolFindsDataForTheDashboard`,
			"internal/restore/guestfs": `FuzzDamage TestFilesAreThoseThatWentIn TestFullAndUnwrittenExtents TestPartitions
				TestTheJournalIsReplayedAsByE2fsck`,
			"internal/testkit/oracle": `TestJudgeSeesOneFlippedByte TestKilledUpstreamLeavesOneUnknown TestLongWriteIsSeveralChanges
				TestModelFollowsARealDisk TestStandardClientsPassTheRelay`,
			"internal/disk/nbdclient":    `TestQemuBlockStatus TestQemuHangs TestQemuReadsAndWrites`,
			"internal/install/push":      `TestACopyThatIsCutShortIsNotInstalled TestArgumentsAndInputArriveAsTheyAre`,
			"journal":                    `TestIndexClosesWithoutRoom TestLieAndCutRecovery TestReservedOnBtrfs`,
			"internal/restore/filediff":  `TestPatchAndGNUDiffAgree`,
			"internal/restore/imagefile": `TestImageFile`,
			"internal/restore/filetree":  `TestNobodyGainsAccess TestRestoreInPlaceSparesMountsAndPrivilegedPrograms`,
			"internal/server/reboot":     `TestAWritableFileSystemGivesNoEvidence TestCostOfEvidence TestEvidenceOfABusyXFS TestEvidenceOfRealFileSystems TestFileIsWrittenBeneathItsFileSystem TestMountsDoNotHideARestoredXFS TestOfflineChangesToExt4 TestOfflineChangesToXFS TestOnlyAVolumeWithManyGroupsMissesTheDeadline`,
			"plan":                       `TestTheDNSExampleMovesRecordsAndMovesThemBack TestTheFenceExamplePowersOneServerOff`,
			"internal/vm/readdress":      `TestCopiesCoverTheNetworkFiles`,
			"internal/vm/proxmox":        `TestQEMUFromStartToPowerOff TestTPMStateIsStoredAndLoaded`,
			"target":                     `TestCompactionDoesNotWidenALoss TestCompactionKeepsALossALoss TestFullNodeKeepsItsReserve TestFullSiteFreesSpace TestHistory`,
			"source": `TestAppBookmarkOfAFileSystem TestDataDirIsMissed TestDeviceGetsABetterName TestDevicesChangeNames
				TestDeviceChangedWhileStopped TestNBDClients TestSecondaryRemembersTheGroup`,
			"source/freeze": `TestMountsThatAreNeverFrozen TestRootUnderAnotherName
				TestScriptsAndMountsFreezeInOrderAndThawInReverse TestSubvolumes
				TestTheNextStartThawsWhatAKilledOneFroze TestTheWatchdogThaws`,
			"systest/lan":               `TestWays`,
			"internal/disk/clientcache": `TestNothingStaysFrozen`,
			"target/check": `TestExampleOfAMountedXFS TestExampleScripts TestExamplesThatCannotLook
				TestScratchFoldersAreUnmountedAndRemoved TestWhatIsMountedOnTheScratchFolderItselfIsNotRemoved`,
			"scripts/testrun": `TestChangeIsReadFromGit TestCoverageIncludesKilledDaemons TestSummarySaysWhereATestHung`,
		},
	},
	{
		name: "Package tests that need root or other programs, continued",
		tier: system,
		tests: map[string]string{
			"admin": `TestCurlExampleOfTheAPIPage`,
			"blockdev": `TestBusyImageTurnsWriteEventsOff TestImageOnAFullFileSystemCanRetry TestReadUncachedLeavesThePageCacheAlone
				TestOnlyRootGetsTheServersSocket TestQueuedRepliesLetAWriteFinish`,
			"internal/base/imagewatch":     `TestCounterOfADevice`,
			"internal/install/setup":       `TestOwnAddressFollowsTheDefaultRoute`,
			"internal/restore/filerestore": `TestReplacedRestoreDirectoryIsRefused`,
			"internal/restore/guestfs":     `TestAttributesAreThoseThatLinuxShows`,
			"internal/server/bootcheck":    `TestFormatsOfAnInitramfs`,
			"internal/server/bootloader":   `TestFindChoosesLikeTheFirmware TestFindReadsRealFileSystems`,
			"internal/server/hardware":     `TestContentID`,
			"internal/server/rescue":       `TestFailbackChecksTheLoader`,
			"internal/server/rescueimage":  `TestCheckRequiresSignedLoadersForSecureBoot`,
			"internal/vm/snapshot":         `TestScratchFileIsAnImage`,
			"target/export":                `TestReleaseFreesSpaceOnBtrfs TestOverlayContinuesAfterAFullFileSystem`,
		},
	},
	{
		name:  "The script that runs CI, and make test-all, in a small repository",
		tier:  system,
		tests: map[string]string{"scripts/testrun": `TestAllContinuesAndEndsWithATable TestCIRecordsOnlyWhatHasPassed`},
		code:  []string{".ci/run", "Makefile", "scripts/testrun/"},
	},
	{
		name:     "The simulator's earlier findings",
		tier:     system,
		tests:    map[string]string{"cmd/redoubt": `TestSimulatorRegressions`},
		subtests: "testdata/simulator/*.steps",
		always:   true,
		sample: `any-point.steps branch-of-restored-host.steps capture-and-back.steps catalog-restored.steps damage-after-crash.steps
			delayed-deletion.steps failover-after-restore.steps failover-and-back.steps files-swapped.steps full-site-frees-space.steps
			impaired-link-then-death.steps locked.steps one-node-grows.steps outage-with-site-flush.steps pack-damaged-on-two-nodes.steps
			receipt-after-second-failover.steps rollback-during-resync.steps takeover-in-every-state.steps unstored-deleted.steps
			write-into-lost-data.steps`,
	},
	{
		name:  "One operator against the safeguards",
		tier:  system,
		tests: map[string]string{"cmd/redoubt": `TestLoneOperator`, "systest": `TestAlertsAndTheArchiveGoOnlyAfterTheDelay`},
		code: []string{
			"internal/site/calls/", "internal/daemon/service/", "internal/safeguard/requests/", "policy/", "internal/testkit/simulator/",
			"internal/monitor/alert/", "systest/alertsafeguards_test.go",
		},
	},
	{
		name:  "Critical health codes, from their daemon to an alert",
		tier:  system,
		tests: map[string]string{"cmd/redoubt": `TestCriticalCodesReachPeople`},
		code:  []string{"internal/site/health/", "internal/monitor/alert/", "internal/daemon/service/health", "internal/daemon/reports.go", "admin/health"},
	},
	{
		name: "A site with simulated servers, and VMware's simulator",
		tier: system,
		tests: map[string]string{"cmd/redoubt": `TestHostInstallFromVCenter TestPlanPowersOffOldVMs TestSecondFailoverSparesTheRescueSystem
			TestUnplannedFailoverPowersOffTheOldVM TestVCenterConnection TestVCenterHealth TestVCenterInventory TestVCenterMatches`},
		code: []string{
			"internal/vcenter/", "internal/testkit/vcentertest/", "internal/daemon/vcenter.go", "internal/daemon/service/vcenter.go",
			"internal/daemon/service/failover_poweroff.go", "internal/server/register/", "cmd/redoubt/vcenter", "cmd/redoubt/hostinstallvcenter.go",
		},
	},
	// These build their release, so CI does not run them. It opens the stored sites instead.
	{
		name: "What earlier releases store with root, libvirt, a server or an S3 server",
		tier: long,
		tests: map[string]string{
			"cmd/redoubt":            `TestUpgradeFourthReleaseKeepsAServer TestUpgradeFifthReleaseContinuesAfterAReboot TestUpgradeFifthReleaseKeepsVCenter`,
			"internal/server/reboot": `TestUpgradeFifthReleaseKeepsEvidence`,
			"systest": `TestOldReleaseIsCompacted TestOldReleaseKeepsAFolderArchive TestOldReleaseKeepsAddressRules TestOldReleaseKeepsEnrolment
				TestOldReleaseKeepsPacksBetweenHoles TestOldReleaseKeepsReleasedAndSkippedBlocks TestOldReleaseKeepsStoredBitmaps
				TestOldReleasesKeepSafeguards`,
		},
	},
	{
		name:  "Refusing the daemons of an earlier release",
		tier:  long,
		tests: map[string]string{"systest": `TestOldPeersAreRefused`},
	},
	{
		name:  "Upgrading a Proxmox node",
		tier:  platform,
		tests: map[string]string{"systest": `TestUpgradeKeepsAProxmoxVM`},
		code:  []string{releasesFile, "internal/vm/proxmox/", "internal/vm/move/record.go", "internal/vm/move/proxmox", "internal/vm/runner/record.go", "source/capturestate.go"},
	},
	{
		name:  "The site file",
		tier:  system,
		tests: map[string]string{"systest": `TestASiteIsSetUpFromOneFile`},
		code: []string{
			"internal/archive/sitesettings/", "internal/archive/archiver/compare.go", "internal/monitor/alert/compare.go", "internal/daemon/service/sitesettings.go",
			"policy/store/change.go", "cmd/redoubt/sitefile.go", "admin/v1/sitesettings", "systest/sitefile_test.go",
		},
	},
	// The scenarios above cover replication and failovers through one.
	{
		name: "Faults and limits of relays",
		tier: system,
		tests: map[string]string{
			"systest": `TestASilentRelayIsWaitedFor TestAStuckRelayIsPassedOver TestEnrolmentThroughARelay TestLimitOfARelayedGroup
				TestRelayBesideASourceWithADamagedSpool TestRelayBytesOfClones TestRelayCarriesChangesOfAGroup TestRelayFaults
				TestRelayFullAndOnFull TestRelayLeavesOutOverwrittenBlocks TestRelayLosesItsGateway TestRelayOutlivesItsHost
				TestRelaysAreTrusted TestStatusAndFailoverTellOfTheRelay`,
		},
		code: []string{
			"internal/relay/", "ship/", "source/relaying.go", "link/relayed.go", "internal/base/netmux/", "internal/install/setup/relays.go",
			"internal/daemon/relay.go", "internal/daemon/service/relays.go", "admin/health_relay.go", "cmd/redoubt/relay",
			"internal/site/config/relay.go", "admin/v1/relay", "demo/site/relay.go", "systest/relay",
		},
	},
	{
		name: "Network traffic as the kernel counts it, bandwidth limits and seeds",
		tier: system,
		tests: map[string]string{
			"systest": `TestBytesOfTheCatchUp TestBytesOnTheWire TestLimitOfAGroup TestLimitOfASite TestSeedGivenUpHalfway
				TestSeedMishaps TestSeedRevealsNothing TestSeededDiskShipsAlmostNothing`,
		},
		code: []string{
			"link/", "seed/", "ship/", "compare/", "internal/disk/diskcopy/", "source/cop", "source/overflow", "target/seed.go", "target/export/reverse",
			"internal/base/throttle/", "internal/daemon/link.go", "internal/daemon/service/link.go", "cmd/redoubt/seed", "systest/lan/",
		},
	},
	{
		name: "The archive's packages, with a real S3 server",
		tier: system,
		tests: map[string]string{
			"internal/archive":          `TestWithServer`,
			"internal/archive/archiver": `TestArchiver`,
			"internal/testkit/s3test":   `TestFaultsReachTheClient`,
		},
		code: []string{"internal/archive", "internal/testkit/s3test/", "internal/base/secret/", "policy/archive.go", "admin/health"},
	},
	{
		name: "The client of vCenter, with VMware's simulator",
		tier: system,
		tests: map[string]string{
			"internal/vcenter": `TestCertificateIsVerified TestDeletedVMIsCreatedAgain TestErrorsNameTheirCause TestHungVCenterIsGivenUp
				TestImageIsBootedAndRemoved TestInventoryDescribesVMs TestInventoryIsReadInPages TestLoginExpiresAtEachRequest
				TestLoginIsChecked TestOperationsResumeAfterEachRequest TestOtherServersAreNamed
				TestLostAnswerDoesNotCreateASecondVM TestRecordHasWhatANewVMNeedsOrLoses`,
		},
		code: []string{"internal/vcenter/", "internal/testkit/vcentertest/", "cmd/redoubt-vcenter/"},
	},
	{
		name:  "The job of a failback, with errors from VMware's simulator",
		tier:  system,
		tests: map[string]string{"internal/server/vmfailback": `TestFailbackSurvivesAnErrorAtEachChange TestPreviousCDDoesNotKeepTheServerOff`},
		code:  []string{"internal/server/vmfailback/", "internal/vcenter/", "internal/testkit/vcentertest/", "cmd/redoubt-vcenter/"},
	},
	{
		name: "Failbacks through a simulated vCenter, with real nodes and images, and without a guest",
		tier: platform,
		tests: map[string]string{
			"internal/server/rescue": `TestVMFailbackInAPlan TestVMFailbackIsTakenOver TestVMFailbackLeavesAManualRescueAlone
				TestVMFailbackRefusesAndCleansUp TestVMFailbackSurvivesKills TestVMFailbackUnderSecureBoot`,
		},
		sample: "TestVMFailbackInAPlan",
		code:   []string{"internal/server/rescue", "internal/server/vmfailback/", "internal/daemon/service/failback", "internal/vcenter/", "cmd/redoubt/failback"},
	},
	{
		name: "The slow tests of the shard store",
		tier: system,
		tests: map[string]string{
			"target": `TestAnyNodesRemoved TestAnyShardsDamaged TestBranchesAgeAndGo TestHistoryIsLevelled TestNodesComeAndGo
				TestAcceptLoss TestNodeWithLostSegmentsIsReplaced TestLossIsNotAcceptedWhileANodeIsDown
				TestFlippedBits TestDamageWhileANodeIsDown TestPartlyLostShardMovesWithItsGoodParts
				TestNodeWithLostPacksIsReplaced TestPartlyLostShardOfALockedGroupMoves TestLargeLossIsFoundWithoutReadingEveryHead
				TestRescue TestRot TestSpaceOfARemovedDisk TestThinningDrainAndScrubTogether`,
			"target/segment": `TestEveryFlippedByte`,
		},
		code: []string{
			"target/gc/", "target/index/", "target/repair/", "target/scrub/", "target/segment/", "target/shards/", "target/thin/",
			"target/view/", "target/packs.go", "position.go", "target/rescue", "target/ingest.go", "target/write.go", "cluster/catalog/", "timeline/",
		},
	},
	{
		name: "Databases, file systems and crashes on the write path",
		tier: system,
		tests: map[string]string{
			"blockdev":  `TestCrowd`,
			"crashtest": `TestSound`,
			"systest":   `TestDatabases TestFileSystemsSurviveKills TestPowerCut TestPowerCutIsSeen`,
		},
		code: []string{"blockdev/", "journal/", "crashtest/", "internal/base/vfs/", "target/export/", "systest/power"},
	},
	{
		name:  "Retention locks against every call that an operator can make",
		tier:  system,
		tests: map[string]string{"systest": `TestLockedPointsSurviveStolenCredentials TestUnlockedPointsFallToStolenCredentials`},
		code: []string{
			"admin/v1/", "cluster/catalog/", "cluster/lockclock.go", "internal/site/calls/", "internal/daemon/service/", "policy/", "target/gc/", "target/lock",
			"target/thin/", "timeline/",
		},
	},
	{
		name:  "Damage to each part of the Raft files",
		tier:  system,
		tests: map[string]string{"cluster": `TestVerifyFindsDamage TestVerifyFindsDamageOfTheMetaFiles`},
		code:  []string{"cluster/"},
	},
	{
		name: "Moving a VM's disks to Redoubt and back",
		tier: platform,
		tests: map[string]string{
			"internal/vm/move": `TestVolumeGroup`,
			"systest": `TestImageHasOneWriter TestMove TestMoveKeepsTheLastImage TestMoveKeepsWhatUsersRelyOn
				TestMoveNoticesAWriteToAnExtent TestMoveNoticesDamagedImages TestMoveNoticesWritesDuringTheCopy
				TestMoveRefusesOutdatedOriginals TestMoveSurvivesKills TestReconnectReturnsAfterLibvirtUpgrade
				TestSlicedExportIsReported`,
		},
		sample: "TestMove",
		code:   withLibvirt("internal/vm/move/", "internal/vm/storage/", "cmd/redoubt/vm", "blockdev/alone.go", "packaging/libvirt/", "systest/vmmovebed_test.go"),
	},
	{
		name: "Cuts of a VM, and what watches its images",
		tier: platform,
		tests: map[string]string{
			"internal/vm/snapshot": `TestCutsContinueOnlyProvenBitmaps TestCutNoticesAnEmptiedScratchFile TestCutsAbandonedAtTheirStart TestCutsAfterALayerHasLeft
				TestCutsDisturbNoOtherProgram
				TestCutsBelowAFilter TestCutsGiveWay TestCutsLoseNoChannelEvent TestCutsOfLocalDisks TestCutsOfRBD
				TestCutsUnderLoad TestCutsWithAnIOThread TestInspectionSparesBlockPulls TestNodesAreNotListedDuringAPull
				TestWritesOutgrowScratchSpace`,
			"internal/vm/storage": `TestImagesOnAShareThatRefusesRoot TestRawImageOfAnOddSizeIsWritable TestSightingOfAMountedDevice TestSightings TestSightingsOfADevice`,
		},
		sample: "TestCutsOfLocalDisks",
		code:   withLibvirt("internal/vm/snapshot/", "internal/vm/storage/", "internal/base/imagewatch/", "internal/base/sysfs/"),
	},
	{
		name: "Cuts of a QEMU that has the block graph of a Proxmox VM",
		tier: platform,
		tests: map[string]string{
			"internal/vm/snapshot": `TestProxmoxCuts TestProxmoxCutsAreExact TestProxmoxCutsFailOvertakenReads TestProxmoxCutsGiveWay TestProxmoxCutsOfAStoppedVM
				TestProxmoxCutsRefuseUnknownGraphs TestProxmoxCutsSurviveCrashes TestProxmoxGuestOutlastsScratchSpace`,
		},
		sample: "TestProxmoxCutsAreExact",
		code:   []string{"internal/vm/snapshot/", "internal/vm/storage/", "internal/vm/proxmox/", "internal/disk/nbdclient/"},
	},
	{
		name: "A protected VM at its host",
		tier: platform,
		tests: map[string]string{
			"systest": `TestChecksBeforeAMachineLeaves TestHomeCarriesAGuestThroughCrashes TestHomeFollowsProduction
				TestHomeSaysThatItWaitsForAShutdown TestHomeTellsWhatAFailoverWouldMiss TestLifeOfAMachine
				TestMachineReturnsUnlessItStarts TestPointsOfAnExternalSnapshotAreMarked`,
		},
		sample: "TestLifeOfAMachine",
		code: withLibvirt("internal/vm/home/", "cmd/redoubt/vm", "internal/daemon/service/home.go", "internal/daemon/service/preflight",
			"internal/daemon/service/failback_machine", "internal/vm/dispatch/tentative"),
	},
	{
		name: "What a runner makes of a VM's definition",
		tier: platform,
		tests: map[string]string{
			"internal/vm/runner": `TestEveryScreenshotIsWhole TestLacksAreNamedAndMendedByTheMapping TestLibvirtValidatesTheDomain TestTheCopyOfAServerBoots`,
			"systest":            `TestCorpusSample TestProofOfBoot`,
		},
		sample: "TestProofOfBoot",
		code:   withLibvirt("internal/vm/runner/", "internal/server/hardware/definition.go", "internal/daemon/runner.go", "systest/vmcorpus", "systest/testdata/machines/"),
	},
	{
		name:   "How the site chooses and instructs runners",
		tier:   platform,
		tests:  map[string]string{"systest": `TestAddressRulesAtTheSite TestMachineAtRunners TestMachineIsRolledBack`},
		sample: "TestMachineAtRunners",
		code: withLibvirt("internal/vm/dispatch/", "internal/vm/runner/", "internal/daemon/runner.go", "internal/daemon/service/runners.go",
			"internal/vm/addressplan/", "internal/daemon/service/addresses.go"),
	},
	{
		name: "Snapshot capture of a guest that keeps its own disks",
		tier: platform,
		tests: map[string]string{"systest": `TestCaptureAfterUntrackedChanges TestCaptureCommands TestCaptureFencesWithoutItsJournal TestCaptureFollowsARenamedDisk TestCaptureFollowsTheVM
			TestCaptureFencesAStartInProgress TestCaptureMovesOnlyChanges TestCaptureFollowsAnExtentFile TestCaptureNoticesInterference TestCaptureReportsAPendingChangeOfImage
			TestCaptureFailsBackARemovedDisk TestCaptureNoticesAnEarlierReplacement TestCaptureNoticesDamageToAMergedImage
			TestCaptureNoticesADamagedCopy TestCaptureNoticesADiscard TestCaptureDoubtsAnUnverifiedChange TestCaptureTrustsAShortLivedOverlay TestCaptureNoticesAWriteBeforeAPivot TestCaptureNoticesDivertedDisks TestCaptureNoticesWritesDuringReverse
			TestCaptureWatchesWithoutLibvirt TestCaptureReportsMisplacedDisks TestCaptureSparesAnExcludedImage TestCaptureSparesTheGuest`},
		sample: "TestCaptureMovesOnlyChanges",
		code: []string{
			"source/capture", "source/lastcut", "source/trust.go", "internal/vm/home/tracking", "internal/vm/libvirt/poweroff", "internal/vm/hostcluster/", "internal/disk/capture/", "internal/disk/nbdclient/", "internal/vm/snapshot/",
			"internal/vm/storage/", "internal/daemon/groups/follow", "internal/base/imagewatch/", "internal/disk/trust/", "systest/capture",
		},
	},
	{
		name:   "Protection and recovery on a simulated Proxmox node",
		tier:   platform,
		tests:  map[string]string{"systest": `TestProxmoxPlanned TestProxmoxPoints TestProxmoxUnplanned`},
		sample: "TestProxmoxUnplanned",
		code: []string{
			"internal/vm/proxmox/", "internal/vm/hypervisor/", "internal/vm/snapshot/", "internal/vm/runner/qm", "internal/vm/home/",
			"internal/vm/move/gate", "internal/vm/move/fence", "internal/vm/move/proxmox", "internal/vm/runner/backend",
			"systest/proxmox", "systest/virt/proxmox", "systest/virt/qm/",
		},
		timeout: 30 * time.Minute,
	},
	{
		name:    "Protection and recovery on a real Proxmox node",
		tier:    proxmox,
		tests:   map[string]string{"systest": `TestRealProxmoxHA TestRealProxmoxPlanned TestRealProxmoxPoints TestRealProxmoxServer TestRealProxmoxUnplanned`},
		args:    []string{"-capture.every", "-capture.points=100"},
		timeout: 120 * time.Minute,
	},
	{
		name:    "What a real qm makes of a runner's configurations and volumes",
		tier:    proxmox,
		tests:   map[string]string{"internal/vm/runner": `TestRealProxmoxIsolatesTests TestRealProxmoxKeepsACopyRunning`},
		timeout: 30 * time.Minute,
	},
	{
		name:  "A guest with a database, on production disks that depend on the site's network",
		tier:  platform,
		tests: map[string]string{"systest": `TestDatabaseGuestOutlastsANetworkOutage`},
		code:  []string{"target/export/", "target/view/", "target/shards/", "blockdev/read.go", "blockdev/apply.go", "systest/guest"},
	},
	{
		name: "QEMU without libvirt, and guests that use their kernel's NBD client",
		tier: platform,
		tests: map[string]string{
			"systest": `TestDaemonIsKnownToServeDisks TestKernelClientFollowsProduction TestKernelClientInGuest TestKernelClientReconnects TestMirrorOfRawQEMU
				TestKernelClientResendsOnlyLostRequests TestPlanStartsMachine`,
		},
		sample: "TestKernelClientInGuest",
		code: []string{
			"blockdev/attach.go", "blockdev/resend.go", "blockdev/forward.go", "blockdev/kernel.go", "blockdev/netlink.go", "internal/restore/attachment/",
			"cmd/redoubt/attach", "cmd/redoubtd/flusher.go", "packaging/plans/", "systest/guest/",
			"systest/guest_test.go",
		},
	},
	{
		name:    "The iSCSI agent, with a real kernel and real initiators",
		tier:    platform,
		tests:   map[string]string{"internal/share/agent": `TestAgentInGuest`},
		code:    []string{"internal/share/agent/", "internal/disk/lio/", "systest/guest/iscsi"},
		timeout: 60 * time.Minute,
	},
	{
		name:    "The rescue image of a server",
		tier:    platform,
		tests:   map[string]string{"systest": `TestServerRescueImage`},
		code:    []string{"internal/server/rescue", "internal/daemon/rescue.go", "cmd/redoubt/serverrescue.go", "systest/serverrescue"},
		timeout: 30 * time.Minute,
	},
	{
		name:   "The tracker, rounds and holds of a protected server, with a real kernel",
		tier:   platform,
		tests:  map[string]string{"systest/serverkernel": `TestServerCuts TestServerTrack`},
		sample: "TestServerCuts",
		code:   []string{"internal/server/hold/", "internal/server/rounds/", "internal/server/track/", "systest/guest/", "systest/serverkernel/"},
	},
	{
		name: "A protected server's tracker at full size, and with the kernel from backports",
		tier: long,
		tests: map[string]string{
			"systest/serverkernel": `TestServerCutsBackports TestServerCutsFull TestServerTrackBackports TestServerTrackFull`,
		},
		timeout: 60 * time.Minute,
	},
	{
		name:  "Pruning of a site that grows",
		tier:  platform,
		tests: map[string]string{"systest": `TestPruningBeforeAndAfterGrowth`},
		code:  []string{"cluster/catalog/small.go", "target/repair/", "target/shards/put.go", "target/thin/", "target/write.go"},
	},
	{
		name:  "Retention during a simulated day",
		tier:  platform,
		tests: map[string]string{"target": `TestDayOfHistory`},
		code:  []string{"timeline/", "target/thin/", "target/gc/", "cluster/catalog/cmd_verdict.go"},
	},
	{
		name:   "Detection of mass encryption on real file systems, and across a pruning pass",
		tier:   platform,
		tests:  map[string]string{"systest": `TestCleanPointSurvivesPruningAndItsOwner TestDetectionOnFileSystems`},
		sample: "TestDetectionOnFileSystems",
		code:   []string{"internal/safeguard/detect/", "internal/safeguard/suspicion/", "systest/ransomware"},
	},
	{
		name:  "The search for a dropped table, with the example script for PostgreSQL",
		tier:  platform,
		tests: map[string]string{"systest": `TestBisectFindsADroppedTable`},
		code:  []string{"internal/restore/bisect/", "internal/daemon/service/bisect.go", "packaging/checks/postgres", "target/check/"},
	},
	{
		name:   "The search with a query on MariaDB, SQLite and PostgreSQL",
		tier:   platform,
		tests:  map[string]string{"systest": `TestBisectByAQuery TestBisectIsolatesPostgreSQL`},
		sample: "TestBisectByAQuery",
		code:   []string{"internal/restore/bisect/", "internal/restore/dbquery/", "internal/daemon/service/bisect", "cmd/redoubt/checkbisect.go"},
	},
	{
		name:  "File systems that libguestfs reads",
		tier:  platform,
		tests: map[string]string{"systest": `TestFilesOfEveryFileSystem`},
		code:  []string{"internal/restore/guestfs/", "internal/restore/filetree/", "internal/daemon/service/files", "admin/readtree.go", "cmd/redoubt/files"},
	},
	// Without KVM, each of its searches takes minutes on a busy machine.
	{
		name:    "The versions of a file on XFS",
		tier:    platform,
		tests:   map[string]string{"systest": `TestVersionsOnXFS`},
		code:    []string{"internal/restore/guestfs/", "internal/daemon/service/files_history.go", "internal/daemon/service/files_versions.go"},
		timeout: 30 * time.Minute,
	},
	{
		name:  "Alerts of real daemons, which mostly wait for hold times and elections",
		tier:  platform,
		tests: map[string]string{"systest": `TestAlertsSurviveKillsAndBadReceivers`},
		code: []string{
			"internal/monitor/alert/", "internal/monitor/events/", "internal/daemon/alerts.go", "internal/daemon/service/alerts.go",
			"internal/daemon/service/events_monitor.go", "cmd/redoubt/alert", "systest/alerts_test.go",
		},
	},
	{
		name:   "The archive of real daemons, in a real S3 server",
		tier:   platform,
		tests:  map[string]string{"systest": `TestARebuiltSiteGetsItsSettingsBack TestArchiveOutlivesBothSites`},
		sample: "TestArchiveOutlivesBothSites",
		code: []string{
			"internal/archive", "internal/testkit/s3test/", "internal/daemon/archive.go", "internal/daemon/service/archive",
			"policy/archive.go", "cmd/redoubt/archive", "systest/archive",
		},
	},
	// The first of the tests that boot installs Debian, and the first with packages compiles the static programs, hence the timeouts.
	{
		name:    "The units that 'make install' writes, in a booted Debian",
		tier:    platform,
		tests:   map[string]string{"systest": `TestRealBoot`},
		code:    []string{"packaging/redoubt", "packaging/target.conf", "systest/boot/", "Makefile"},
		timeout: 30 * time.Minute,
	},
	{
		name:    "The units of a protected server: stopping its applications, and the check at boot",
		tier:    platform,
		tests:   map[string]string{"internal/server/services": `TestUnderSystemd`},
		code:    []string{"internal/server/services/", "internal/server/hold/", "packaging/redoubtd.service", "systest/boot/"},
		timeout: 30 * time.Minute,
	},
	{
		name:    "The packages, from installation to removal",
		tier:    platform,
		tests:   map[string]string{"systest": `TestPackages TestPackagesRPM`},
		sample:  "TestPackages",
		code:    []string{"packaging/package/", "packaging/redoubt", "systest/boot/", "systest/boot_test.go"},
		timeout: 30 * time.Minute,
	},
	{
		name:   "Setting up sites and hosts from packages",
		tier:   platform,
		tests:  map[string]string{"systest": `TestFiveMinutes TestPushInstallation TestSmallSites`},
		sample: "TestFiveMinutes",
		code: []string{
			"packaging/redoubt", "packaging/target.conf", "internal/install/push/", "internal/install/setup/", "cmd/redoubt/hostinstall",
			"cmd/redoubt/join.go", "cmd/redoubt/site.go", "cmd/redoubt/setup.go", "cmd/redoubt/daemons.go", "systest/fleet_test.go",
			"README.md", "docs/start/tutorial.md", // the tests run their commands
		},
		timeout: 30 * time.Minute,
	},
	{
		name:   "The Ansible role, and the commands that it calls",
		tier:   platform,
		tests:  map[string]string{"systest": `TestAnsible TestAnsibleLint`},
		sample: "TestAnsible",
		code: []string{
			"packaging/ansible/", "docs/guides/ansible.md", "systest/fleet_test.go", "internal/install/setup/", "cmd/redoubt/setup.go",
			"cmd/redoubt/site", "cmd/redoubt/join.go", "cmd/redoubt/token.go", "cmd/redoubt/key.go", "cmd/redoubt/hostlabel.go", "cmd/redoubt/protect.go",
			"cmd/redoubt/repeat.go",
		},
		timeout: 60 * time.Minute,
	},
	{
		name:    "The files of a release, including the packages",
		tier:    platform,
		tests:   map[string]string{"systest": `TestRelease`},
		code:    []string{"scripts/release.sh", "scripts/package.sh", "internal/base/version/"},
		timeout: 30 * time.Minute,
	},
	{
		name:    "Installing the last release from a signed repository, and upgrading it",
		tier:    platform,
		tests:   map[string]string{"systest": `TestRepositoryWithApt TestRepositoryWithDnf`},
		sample:  "TestRepositoryWithApt",
		code:    []string{"scripts/release.sh", "scripts/repository.sh", "scripts/package.sh", "packaging/package/", "docs/start/install.md"},
		timeout: 30 * time.Minute,
	},
	// These tests take turns, hence the timeout.
	{
		name: "The console in Chromium",
		tier: platform,
		tests: map[string]string{
			"systest": `TestConsole TestConsoleChecklist TestConsoleTour TestConsoleWithAMachine TestConsoleWithARelay TestConsoleWithSafeguards`,
		},
		sample: "TestConsole",
		code: []string{
			"console/", "admin/v1/", "internal/daemon/console.go", "demo/showcase", "demo/guided", "cmd/redoubt/demo.go", "scripts/console.sh",
			"internal/doctor/checklist.go", "internal/daemon/service/checklist.go",
		},
		timeout: 45 * time.Minute,
	},
	{
		name: "Builds with a deliberate mistake, which another test must detect",
		tier: broken,
		tests: map[string]string{
			"systest": `TestBrokenChecksum TestBrokenEarly TestBrokenFence TestBrokenLock TestBrokenMirror TestBrokenOrphans TestBrokenReceipt
				TestBrokenSpool TestBrokenStaleInChaos TestBrokenStaleInDatabases TestBrokenStop TestBrokenWhole`,
		},
	},
	{
		name: "The whole corpus of machine definitions, with each pair of libvirt versions",
		tier: long,
		tests: map[string]string{
			"systest": `TestCorpus TestCorpusFromNewerHome TestCorpusWithBackports`,
		},
		timeout: 60 * time.Minute,
	},
	{
		name: "Snapshot capture with each kind of storage, libvirt version and fault",
		tier: long,
		tests: map[string]string{
			"internal/vm/snapshot": `TestCutsAfterAPausedMigration TestCutGivesWayToAResize TestGuardEndsCuts TestInterruptedLookupReturnsNoDomain`,
			"systest": `TestCaptureBesideVirtnbdbackup TestCaptureFailsOverWhileTheVMMoves TestCaptureLifeCycle TestCaptureLifeCycleWithBackports TestCapturePoints
				TestCaptureSparesTheGuestAtEachStep TestCaptureFailsBackToANewHost TestCaptureSurvivesAdministration
				TestCaptureFollowsTheChanges TestCaptureFollowsTheChangesWithBackports TestCaptureThawsWithoutTheDaemon TestCaptureUnderAppArmor TestCaptureMovesOnlyChangesOnEachStorage TestCaptureSurvivesAnInterruptedShutdown`,
		},
		timeout: 60 * time.Minute,
	},
	{
		name:  "Benchmarks that need the hosts and guests of a test",
		tier:  bench,
		tests: map[string]string{"systest": `TestCaptureBenchmark TestServerBenchmark TestShareBenchmark`},
	},
	{
		name:  "The crash test as users run it",
		tier:  long,
		tests: map[string]string{"systest": `TestCrashtestCommand`},
	},
	{
		name:    "A guest through a drain, and the loss of its node and its runner",
		tier:    long,
		tests:   map[string]string{"systest": `TestGuestFollowsItsProductionDisks`},
		timeout: 30 * time.Minute,
	},
	{
		name:  "The guide for Windows servers, with open-iscsi in their place",
		tier:  platform,
		tests: map[string]string{"systest": `TestWindowsGuide`},
		code: []string{
			"internal/share/", "internal/disk/lio/", "internal/daemon/service/shares.go", "source/shares.go", "cmd/redoubt/diskshare.go",
			"systest/guest/iscsi", "systest/sharebed_test.go", "docs/guides/windows.md", "packaging/plans/hyperv", "packaging/plans/scripts/hyperv",
		},
		timeout: 60 * time.Minute,
	},
	{
		name:    "iSCSI shares at both sites: their secrets, and how they compare with LIO over a loop device",
		tier:    long,
		tests:   map[string]string{"systest": `TestShareConformsLikeALoopDevice TestShareKeepsItsSecret`},
		timeout: 60 * time.Minute,
	},
	{
		name:    "Faults, failovers and failbacks of a whole server",
		tier:    long,
		tests:   map[string]string{"systest": `TestServerCopyBoots TestServerManagedFromTheSite TestServerPlannedFailover TestServerReboots TestServerStaysProtected TestServerUnplannedFailover`},
		timeout: 60 * time.Minute,
	},
	{
		name:    "Two failbacks of a VMware guest, through a simulated vCenter",
		tier:    long,
		tests:   map[string]string{"systest": `TestServerFailsBackThroughVCenter`},
		timeout: 60 * time.Minute,
	},
	{
		name:    "A failback for each error at each call to a simulated vCenter",
		tier:    long,
		tests:   map[string]string{"internal/server/vmfailback": `TestFailbackSurvivesAnErrorAtEachCall`},
		timeout: 60 * time.Minute,
	},
	{
		name:    "Address rules in a guest with four network managers",
		tier:    long,
		tests:   map[string]string{"systest": `TestPreparedGuestGetsNewAddresses TestServerGetsNewAddresses`},
		timeout: 60 * time.Minute,
	},
	{
		name: "Tests that skip without their flag",
		tier: long,
		tests: map[string]string{
			"systest": `TestPhysicalDisksInGuest TestRelayBytesOfSteadyLoad`,
		},
		args:    []string{"-guest.systemd", "-relay.full"},
		timeout: 30 * time.Minute,
	},
}, scenarios...)
