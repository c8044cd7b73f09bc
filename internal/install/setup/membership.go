package setup

import (
	"errors"
	"io/fs"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/internal/site/config"
)

// Membership says to which site a daemon belongs. Its JSON is what "site show" prints.
type Membership struct {
	Joined      bool     `json:"joined"` // it has both a configuration and a certificate
	Name        string   `json:"name"`
	Role        pki.Role `json:"role"`
	Site        string   `json:"site"`
	Authorities []string `json:"authorities"` // two while the site replaces its CA
	Advertise   string   `json:"advertise"`
	Socket      string   `json:"-"`
}

// ReadMembership reads a configuration file and its certificate. Files that are missing mean that
// the daemon has not joined, but files that cannot be read are an error.
func ReadMembership(configPath string) (Membership, error) {
	out := Membership{Authorities: []string{}}
	cfg, err := config.Load(configPath)
	switch {
	case errors.Is(err, fs.ErrPermission):
		return out, &redoubt.Error{Op: "read", Object: configPath, Err: redoubt.ErrDenied, Hint: "run this command as root"}
	case errors.Is(err, redoubt.ErrNotFound):
		return out, nil
	case err != nil:
		return out, err
	}
	cred, err := (&Member{Identity: cfg.Identity}).credentials()
	if cred == nil {
		return out, err
	}
	out.Joined, out.Name, out.Role, out.Site = true, cred.Identity().Name, cred.Identity().Role, cred.SiteName()
	out.Advertise, out.Socket = cfg.Advertise, cfg.AdminSocket()
	authorities := cred.Trust().Certificates()
	if len(authorities) == 0 { // The certificate was issued by hand.
		authorities = cred.Authorities()
	}
	for _, ca := range authorities {
		out.Authorities = append(out.Authorities, string(pki.KeyOf(ca)))
	}
	return out, nil
}
