package catalog

import "fmt"

// kind numbers the commands in the log. Numbers are never used again.
type kind uint8

const (
	kindCheckpoint       kind = 1 // of the log verifier; changes nothing
	kindPutNode          kind = 2
	kindCreateGroup      kind = 3
	kindUpdateGroup      kind = 4
	kindCommitSegments   kind = 5
	kindShardsStored     kind = 6
	kindSetOwner         kind = 7
	kindPromote          kind = 8
	kindCommitFailover   kind = 9
	kindCancelFailover   kind = 10
	kindReverseReplicate kind = 11
	kindSetState         kind = 12
	kindRecordReceipt    kind = 13

	kindInviteNode   kind = 40
	kindAnnounceNode kind = 41
	kindActivateNode kind = 42
	kindDrainNode    kind = 43
	kindRemoveNode   kind = 44
	kindPlanMoves    kind = 45
	kindFinishMoves  kind = 46
	kindLevelShards  kind = 47
	kindNameCluster  kind = 48

	kindSetPolicy    kind = 60
	kindAdvanceClock kind = 61
	kindSetPin       kind = 62
	kindRemovePin    kind = 63
	kindBeginPlan    kind = 64
	kindAdvancePlan  kind = 65
	kindThinSegments kind = 66
	kindReportShards kind = 67

	kindRecordVerification kind = 80
	kindBeginResync        kind = 81
	kindRequireResync      kind = 82
	kindBindJournal        kind = 83
	kindSetLives           kind = 85
	kindFollowEpoch        kind = 86
	kindForgetGroup        kind = 87

	kindBeginJob        kind = 70
	kindClaimJob        kind = 71
	kindStepJob         kind = 72
	kindEndJob          kind = 73
	kindTellJob         kind = 74
	kindOperate         kind = 75
	kindEraseDone       kind = 76
	kindNoteDisks       kind = 77
	kindChangeDisks     kind = 78
	kindRenewGroup      kind = 79
	kindOpenGap         kind = 84
	kindAddMarks        kind = 88
	kindCommitSet       kind = 89
	kindPutCheck        kind = 90
	kindForgetSets      kind = 91
	kindPutRecoveryPlan kind = 92
	kindStartRun        kind = 93
	kindClaimRun        kind = 94
	kindAdvanceRun      kind = 95
	kindReopenRun       kind = 96
	kindNoteSectors     kind = 97
	kindPutDocuments    kind = 98

	kindRevealEpoch kind = 110
	kindHidePoints  kind = 111

	kindSetReservedPin kind = 115

	kindCreateSmallGroup kind = 130
	kindAddCopies        kind = 131
	kindBeginHandover    kind = 132
	kindFinishHandover   kind = 133
	kindHandOverLost     kind = 134

	kindSetLock         kind = 140
	kindWithdrawLock    kind = 141
	kindSetLockSettings kind = 142
	kindTickLockClock   kind = 143

	kindMoveGroup kind = 150
	kindSetCuts   kind = 151

	kindMoveProduction kind = 160
	kindPromoteAny     kind = 161

	kindResumeProduction kind = 170
	kindAbandonNode      kind = 171

	kindCompact     kind = 180
	kindCompactLost kind = 181

	kindAbandonSegments kind = 190
)

// commandTypes has a row for each kind that this version knows. The names occur
// in stored error texts, so they must not change.
var commandTypes = [256]commandType{
	kindCheckpoint: {name: "Checkpoint", read: func(*coder) Command { return nil }},

	kindPutNode:            describe[PutNode]("PutNode"),
	kindCreateGroup:        describe[CreateGroup]("CreateGroup"),
	kindUpdateGroup:        describe[UpdateGroup]("UpdateGroup"),
	kindCommitSegments:     describe[CommitSegments]("CommitSegments"),
	kindShardsStored:       describe[ShardsStored]("ShardsStored"),
	kindSetOwner:           describe[SetOwner]("SetOwner"),
	kindPromote:            describe[Promote]("Promote"),
	kindCommitFailover:     describe[CommitFailover]("CommitFailover"),
	kindCancelFailover:     describe[CancelFailover]("CancelFailover"),
	kindReverseReplicate:   describe[ReverseReplicate]("ReverseReplicate"),
	kindSetState:           describe[SetState]("SetState"),
	kindRecordReceipt:      describe[RecordReceipt]("RecordReceipt"),
	kindInviteNode:         describe[InviteNode]("InviteNode"),
	kindAnnounceNode:       describe[AnnounceNode]("AnnounceNode"),
	kindActivateNode:       describe[ActivateNode]("ActivateNode"),
	kindDrainNode:          describe[DrainNode]("DrainNode"),
	kindRemoveNode:         describe[RemoveNode]("RemoveNode"),
	kindPlanMoves:          describe[PlanMoves]("PlanMoves"),
	kindFinishMoves:        describe[FinishMoves]("FinishMoves"),
	kindLevelShards:        describe[LevelShards]("LevelShards"),
	kindNameCluster:        describe[NameCluster]("NameCluster"),
	kindSetPolicy:          describe[SetPolicy]("SetPolicy"),
	kindAdvanceClock:       describe[AdvanceClock]("AdvanceClock"),
	kindSetPin:             describe[SetPin]("SetPin"),
	kindRemovePin:          describe[RemovePin]("RemovePin"),
	kindBeginPlan:          describe[BeginPlan]("BeginPlan"),
	kindAdvancePlan:        describe[AdvancePlan]("AdvancePlan"),
	kindThinSegments:       describe[ThinSegments]("ThinSegments"),
	kindReportShards:       describe[ReportShards]("ReportShards"),
	kindRecordVerification: describe[RecordVerification]("RecordVerification"),
	kindBeginResync:        describe[BeginResync]("BeginResync"),
	kindRequireResync:      describe[RequireResync]("RequireResync"),
	kindBindJournal:        describe[BindJournal]("BindJournal"),
	kindSetLives:           describe[SetLives]("SetLives"),
	kindFollowEpoch:        describe[FollowEpoch]("FollowEpoch"),
	kindForgetGroup:        describe[ForgetGroup]("ForgetGroup"),
	kindBeginJob:           describe[BeginJob]("BeginJob"),
	kindClaimJob:           describe[ClaimJob]("ClaimJob"),
	kindStepJob:            describe[StepJob]("StepJob"),
	kindEndJob:             describe[EndJob]("EndJob"),
	kindTellJob:            describe[TellJob]("TellJob"),
	kindOperate:            describe[Operate]("Operate"),
	kindEraseDone:          describe[EraseDone]("EraseDone"),
	kindNoteDisks:          describe[NoteDisks]("NoteDisks"),
	kindChangeDisks:        describe[ChangeDisks]("ChangeDisks"),
	kindRenewGroup:         describe[RenewGroup]("RenewGroup"),
	kindOpenGap:            describe[OpenGap]("OpenGap"),
	kindAddMarks:           describe[AddMarks]("AddMarks"),
	kindCommitSet:          describe[CommitSet]("CommitSet"),
	kindPutCheck:           describe[PutCheck]("PutCheck"),
	kindForgetSets:         describe[ForgetSets]("ForgetSets"),
	kindPutRecoveryPlan:    describe[PutRecoveryPlan]("PutRecoveryPlan"),
	kindStartRun:           describe[StartRun]("StartRun"),
	kindClaimRun:           describe[ClaimRun]("ClaimRun"),
	kindAdvanceRun:         describe[AdvanceRun]("AdvanceRun"),
	kindReopenRun:          describe[ReopenRun]("ReopenRun"),
	kindNoteSectors:        describe[NoteSectors]("NoteSectors"),
	kindPutDocuments:       describe[PutDocuments]("PutDocuments"),
	kindRevealEpoch:        describe[RevealEpoch]("RevealEpoch"),
	kindHidePoints:         describe[HidePoints]("HidePoints"),
	kindSetReservedPin:     describe[SetReservedPin]("SetReservedPin"),
	kindCreateSmallGroup:   describe[CreateSmallGroup]("CreateSmallGroup"),
	kindAddCopies:          describe[AddCopies]("AddCopies"),
	kindBeginHandover:      describe[BeginHandover]("BeginHandover"),
	kindFinishHandover:     describe[FinishHandover]("FinishHandover"),
	kindHandOverLost:       describe[HandOverLost]("HandOverLost"),
	kindSetLock:            describe[SetLock]("SetLock"),
	kindWithdrawLock:       describe[WithdrawLock]("WithdrawLock"),
	kindSetLockSettings:    describe[SetLockSettings]("SetLockSettings"),
	kindTickLockClock:      describe[TickLockClock]("TickLockClock"),
	kindMoveGroup:          describe[MoveGroup]("MoveGroup"),
	kindSetCuts:            describe[SetCuts]("SetCuts"),
	kindMoveProduction:     describe[MoveProduction]("MoveProduction"),
	kindPromoteAny:         describe[PromoteAny]("PromoteAny"),
	kindResumeProduction:   describe[ResumeProduction]("ResumeProduction"),
	kindAbandonNode:        describe[AbandonNode]("AbandonNode"),
	kindCompact:            describe[Compact]("Compact"),
	kindCompactLost:        describe[CompactLost]("CompactLost"),
	kindAbandonSegments:    describe[AbandonSegments]("AbandonSegments"),
}

// commandType names one kind of command, and writes and reads its body.
type commandType struct {
	name   string
	append func(b []byte, c Command) []byte
	read   func(cd *coder) Command
}

// describe derives both directions from the code method of the command T.
func describe[T Command, P interface {
	*T
	code(*coder)
}](name string) commandType {
	return commandType{
		name: name,
		append: func(b []byte, c Command) []byte {
			p, ok := c.(P) // A pointer to a command is a Command too.
			if !ok {
				v := c.(T)
				p = &v
			}
			cd := coder{b: b}
			p.code(&cd)
			return cd.b
		},
		read: func(cd *coder) Command {
			var c T
			P(&c).code(cd)
			return c
		},
	}
}

func (k kind) String() string {
	if name := commandTypes[k].name; name != "" {
		return name
	}
	return fmt.Sprintf("Command-%d", uint8(k))
}
