package simulator

import (
	"os"

	"github.com/redoubt-dr/redoubt/internal/base/secret"
	"github.com/redoubt-dr/redoubt/internal/install/newsite"
)

// recoveryKeyFile holds the recovery key that the operator last verified.
const recoveryKeyFile = "recovery.key"

// encryptSite has the founders start with encryption on.
func (s *site) encryptSite() {
	id, err := secret.NewIdentity()
	must(err)
	must(os.WriteFile(recoveryKeyFile, []byte(id.Text()), 0o600))
	for _, h := range s.named("secondary") {
		must(newsite.Write(h.path("identity"), newsite.Settings{Recovery: id.Recipient(), SiteFlush: s.siteFlush}))
	}
}

// rotateKeys replaces the recovery key, after which the nodes rewrite their shards.
func (s *site) rotateKeys(h *host) {
	ok, page := s.redoubt(h, "key", "rotate", "--lost")
	if !ok {
		return
	}
	must(os.WriteFile("new.key", []byte(page), 0o600))
	if ok, _ := s.redoubt(h, "key", "verify", "--key", "new.key"); ok {
		must(os.Rename("new.key", recoveryKeyFile))
	}
}
