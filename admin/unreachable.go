package admin

import (
	"fmt"
	"net"
)

// FirewallHint says what to do if the master targets cannot connect to a host that runs and
// advertises addr.
func FirewallHint(host, addr string) string {
	_, port, err := net.SplitHostPort(addr)
	if err != nil {
		port = "PORT"
	}
	return fmt.Sprintf("open TCP port %[2]s in the firewall of %[1]s and in any firewall between the sites (firewalld: firewall-cmd --permanent --add-port=%[2]s/tcp && firewall-cmd --reload), "+
		"and check the advertise setting in that host's redoubtd.yaml", host, port)
}
