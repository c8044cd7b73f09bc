package config

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/redoubt-dr/redoubt/internal/base/netmux"
)

// sourceTargets checks a list of nodes and relays.
func (k *checker) sourceTargets(list []string) {
	relays := map[string]string{}
	for i, t := range list {
		key := fmt.Sprintf("source.targets[%d]", i)
		relay, marked := strings.CutPrefix(t, netmux.RelayPrefix)
		switch name, addr := netmux.Split(relay); {
		case !marked:
			k.hostPort(key, t, true)
		case name == "":
			k.Add(key, strconv.Quote(t)+" is not of the form relay/NAME@HOST:PORT", "NAME is the value of the name key in the relay's configuration")
		default:
			k.CheckName(key, "relay", name)
			k.CheckUnique(relays, name, key)
			k.hostPort(key, addr, true)
		}
	}
}
