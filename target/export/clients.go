package export

import "github.com/redoubt-dr/redoubt/blockdev"

// pauseClients keeps the clients' writes waiting until resume is called.
func (p *production) pauseClients() (resume func()) {
	hold, err := p.disks.Hold(blockdev.MaxHold)
	if err != nil {
		return func() {}
	}
	return func() { _, _ = hold.Release() }
}
