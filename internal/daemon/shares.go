package daemon

import "github.com/redoubt-dr/redoubt/internal/share/sharing"

// shareAgentEnv names another socket than that of redoubt-share.socket.
const shareAgentEnv = "REDOUBT_SHARE_SOCKET"

// sharingOptions are those of the role whose NBD sockets are in runDir.
func (n *node) sharingOptions(runDir string) sharing.Options {
	return sharing.Options{Agent: n.machine.ShareAgent, RunDir: runDir, Name: n.cfg.Name, Advertise: n.cfg.Advertise, Logger: n.log}
}
