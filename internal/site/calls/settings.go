package calls

// inCatalog lists the calls that have Call.InCatalog.
var inCatalog = []string{
	"SetRetention", "PinPoint", "UnpinPoint", "HoldPoint", "LockRetention", "UnlockRetention", "SetLockSettings",
	"SetSafeguards", "CancelRequest", "ForwardEvents",
	"PutPolicy", "DeletePolicy", "AcceptPolicy", "LabelHost", "EditPolicies", "PutPlan", "DeletePlan",
	"SetLink", "DeleteLink", "MapMachines", "ShareDisk", "UnshareDisk",
	"PutAlertChannel", "DeleteAlertChannel", "SetAlertTiming", "SetArchive", "RemoveArchive",
	"ConnectVCenter", "DisconnectVCenter", "ForgetVCenterMatch",
	"DeleteToken", "ApproveHost", "DenyHost", "RenameHost", "RevokeHost", "RemoveHost",
	"AddNode", "DrainNode", "ReplaceNode", "RemoveNode", "InitKeys",
}
