// Package oldpeer refuses daemons that are older than version.OldestPeer, and lists those that the
// next release will refuse.
//
// Since 0.7.0, both ends of a connection state their release (see package netmux). Earlier releases
// state nothing, and 0.6.0 must still be accepted. So the Screen probes a silent peer: it connects to
// that peer's port, and looks whether its admin API has a procedure that came with 0.6.0.
//
//   - Only a probe that has reached the holder of the same key leads to a refusal, so a rescue system
//     is not taken for its host. The refusal holds until the next probe ends. A refused peer starts one
//     when it connects, so it is accepted as soon as it is upgraded.
//   - A peer that cannot be probed is accepted. The probe is repeated while the peer has connections,
//     and they are closed if it turns out to be too old.
//   - Once version.OldestPeer is after 0.6.0, silence is evidence enough, and the probe can be deleted.
//
// Connections to the admin API are not screened, because programs of all releases may use it.
package oldpeer
