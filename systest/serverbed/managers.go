package serverbed

import (
	"context"
	_ "embed"
	"fmt"
	"os"
	"path/filepath"
)

var (
	//go:embed managers.sh
	managersScript string
	//go:embed managers-config.sh
	managersConfig string
)

// AddNetworkManagers gives the running server NetworkManager on enp0s5, a bond of systemd-networkd on
// enp0s6 and enp0s7, and netplan on enp0s8, beside ifupdown on enp0s3. They work from the next Start.
// kernelRoot is the result of Install.
func (c *Computer) AddNetworkManagers(ctx context.Context, kernelRoot string) error {
	tree, err := cached(ctx, "tree", treeScript)
	if err != nil {
		return err
	}
	dir, err := cached(ctx, "managers", managersScript, tree, kernelRoot)
	if err != nil {
		return err
	}
	archive, err := os.ReadFile(filepath.Join(dir, "managers.tar"))
	if err != nil {
		return err
	}
	for slot := 5; slot <= 8; slot++ {
		c.addCard(slot)
	}
	n := Network{Host: c.host, Bridge: Bridge}
	if _, err := n.Run(ctx, "tar -xmiB -C /", archive); err != nil {
		return err
	}
	_, err = n.Run(ctx, "cat >/run/managers && sh /run/managers", []byte(managersConfig))
	return err
}

// addCard adds a network card on Bridge from the next Start on. The server calls it enp0sSLOT.
func (c *Computer) addCard(slot int) {
	tap := fmt.Sprint(c.tap(), "-", slot)
	c.host.Run("sh", "-ec", "ip tuntap add $0 mode tap; ip link set $0 master $1 up", tap, Bridge)
	c.Args = append(c.Args, "-netdev", fmt.Sprintf("tap,id=%[1]s,ifname=%[1]s,script=no,downscript=no", tap),
		"-device", fmt.Sprintf("vmxnet3,netdev=%s,addr=%[2]d,mac=00:50:56:00:0%[2]d:0%d,romfile=", tap, slot, c.number))
}
