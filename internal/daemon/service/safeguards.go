package service

import (
	"context"

	"connectrpc.com/connect"

	"github.com/redoubt-dr/redoubt/internal/safeguard/requests"
)

// A safeguard has the code for a method whose calls wait in some cases only, or are not carried
// out by its handler. The table in package calls says which methods may wait.
type safeguard struct {
	// guard answers a call: it lets it through, or stores a request. nil: the call needs approval.
	guard func(context.Context, *guardedCall) (connect.AnyResponse, error)

	// obsolete returns why a request must never run, or "". nil: only if one of its groups is gone.
	obsolete func(*Service, *requests.Request) string
	// blocked reports whether a request that is ready must wait for something else. It may be nil.
	blocked func(*Service, *requests.Request) bool
	// execute carries a request out. nil: the method's handler does.
	execute func(*Service, context.Context, *requests.Request) error
}

var safeguards = map[string]safeguard{
	"UnprotectGroup":       {guard: guardDeletePoints, obsolete: protectedAgain, execute: deletePoints},
	"ForgetGroup":          {guard: guardForget, obsolete: deletionUndone, blocked: stillHasPoints},
	"RemoveHost":           {guard: guardRemoveHost, obsolete: hostStays, blocked: stillHasGroups},
	"SetRetention":         {guard: guardSetRetention},
	methodDefaultRetention: {execute: applyDefaultRetention},
	"PutPolicy":            {guard: guardPolicyChange},
	"DeletePolicy":         {guard: guardPolicyChange},
	"LabelHost":            {guard: guardPolicyChange},
	"EditPolicies":         {guard: guardPolicyChange},
	"AcceptPolicy":         {guard: guardAcceptPolicy, obsolete: nothingToAccept, execute: acceptPolicy},
	"UnpinPoint":           {guard: guardUnpin, obsolete: pinChanged},
	"PinPoint":             {guard: guardPin},
	"CloseSuspicion":       {guard: guardCloseSuspicion},
	"DropBranch":           {guard: guardDropBranch},
	"SetSafeguards":        {guard: guardSetSafeguards, obsolete: safeguardsChanged},
	"CreateToken":          {guard: guardCreateToken},
	"ApproveHost":          {guard: guardApproveHost, obsolete: applicantChanged},
	"RevokeHost":           {guard: guardRevoke, obsolete: keyReplaced},
	"SignOutOfConsole":     {guard: guardSignOut},
	"RotateAuthority":      {guard: guardRotateAuthority},
	"UnlockRetention":      {guard: guardUnlock, obsolete: lockIsFirm},
	"InitKeys":             {guard: guardNewRecoveryKey},
	"RotateKeys":           {guard: guardNewRecoveryKey},
	"SetArchive":           {guard: guardSetArchive, execute: setSealedArchive},
	"RemoveArchive":        {guard: guardRemoveArchive},
	"ForwardEvents":        {guard: guardForwardEvents},
	"ShareDisk":            {guard: guardShareDisk},
	"PutAlertChannel":      {guard: guardPutAlertChannel},
	"DeleteAlertChannel":   {guard: guardDeleteAlertChannel, obsolete: channelChanged, blocked: stillAnnouncing},
	"SetAlertTiming":       {guard: guardSetAlertTiming},
}
