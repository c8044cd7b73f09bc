package main

import (
	"fmt"
	"io"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
	"github.com/redoubt-dr/redoubt/internal/install/enrol"
	"github.com/redoubt-dr/redoubt/internal/install/setup"
	"github.com/redoubt-dr/redoubt/internal/server/rescue"
	"github.com/redoubt-dr/redoubt/internal/server/rescueimage"
)

func serverRescueImage(a *app) *cobra.Command {
	var spec rescueimage.Spec
	var force bool
	o := &spec.Options
	c := &cobra.Command{
		Use: "rescue-image FILE", Short: "build a bootable image with which a server fails back", Args: args("FILE"),
		Long: `Writes an ISO image for a CD or a USB drive, which starts under BIOS and UEFI. Boot the old server or its
replacement from it, then run "redoubt reverse" and "redoubt failback" on a node. You can build it on any
x86-64 Linux computer whose kernel has the drivers for that hardware.

The image contains no key. At its console it asks for a token from "redoubt token create --role rescue
--name HOST", for an address, and before it overwrites a disk. With --token and --yes it runs unattended;
keep such an image secret until the token is used or has expired.

A VMware guest needs no image from you if the site is connected to vCenter: see "redoubt failback --help".`,
		RunE: a.runE(func(c *cobra.Command, args []string) (err error) {
			if err := completeRescueOptions(c, o); err != nil {
				return err
			}
			if spec.Daemon, err = findDaemonProgram(); err != nil {
				return err
			}
			out, err := vfs.CreateOutput(args[0], 0o600, force)
			if err != nil {
				return &redoubt.Error{Op: "create", Object: args[0], Err: err, Hint: "name a new file, or replace one with --force"}
			}
			defer out.Close()
			r, err := rescueimage.Build(c.Context(), out, spec)
			if err != nil {
				return err
			}
			if err := out.Commit(); err != nil {
				return err
			}
			if lowest := r.Revocations.Lowest("grub"); lowest > 0 {
				a.warn([]string{fmt.Sprintf("under Secure Boot, one start of this image permanently revokes every GRUB below SBAT generation %d; "+
					"after the failover and before you start the image, see the server's generation with redoubt failback GROUP --all-steps --dry-run; "+
					"if that is lower, copy an older signed shim to %s and repeat this command with --force", lowest, rescueimage.ChosenShimPath(spec.Root))})
			}
			return a.show(r, func(w io.Writer) {
				fmt.Fprintf(w, "wrote %s (%s) with kernel %s\n", args[0], iec(uint64(r.Size)), r.Kernel)
				if !r.SecureBoot {
					fmt.Fprintln(w, "Secure Boot must be off to start it, because no signed boot loaders were found; they are in the packages "+rescueimage.SignedLoaderPackages)
				}
				if r.WithoutFirmware != nil {
					fmt.Fprintf(w, "no firmware is installed for these drivers; if the server needs one of them, install its firmware and build the image again: %s\n", strings.Join(r.WithoutFirmware, " "))
				}
			})
		}),
	}
	f := c.Flags()
	f.StringVar(&spec.Root, "root", "/", "take the kernel, its drivers and the signed boot loaders from the system in `DIR`")
	f.StringVar(&spec.Kernel, "kernel", "", "the kernel's `VERSION` (default: the running or the only one)")
	f.StringVar(&o.Token, "token", "", "build this rescue `TOKEN` into the image; - reads standard input")
	f.StringVar(&o.Group, "group", "", "the server's `GROUP` (default: that of the token's host)")
	f.TextVar(&o.Network.Address, "address", netip.Prefix{}, "use this `IP/PREFIX` instead of DHCP")
	f.TextVar(&o.Network.Gateway, "gateway", netip.Addr{}, "with --address, the `IP` of the default gateway")
	f.TextVar(&o.Network.DNS, "dns", netip.Addr{}, "with --address, the `IP` of a name server")
	f.StringToStringVar(&o.Disks, "disk", nil, "restore a disk of the group to the disk with a serial number or WWID, as `NAME=SERIAL`; repeatable")
	f.BoolVar(&o.Yes, "yes", false, "do not ask before overwriting the server's own disks, blank disks, and those of --disk")
	f.BoolVar(&force, "force", false, "replace FILE if it exists")
	relayFlag(c, (*setup.Relays)(&o.Relays))
	return c
}

// completeRescueOptions finds the mistakes that would otherwise show only at the server's console.
func completeRescueOptions(c *cobra.Command, o *rescue.Options) error {
	o.Built = time.Now()
	if n := o.Network; !n.Address.IsValid() && n != (rescue.Network{}) {
		return usage(c, "add --address IP/PREFIX", "--gateway and --dns do not apply to DHCP")
	}
	for name, serial := range o.Disks {
		if serial == "" || strings.HasPrefix(serial, "/dev/") {
			return usage(c, "lsblk -o NAME,SERIAL shows the serial numbers", "--disk %s needs a serial number, because device names can change at each boot", name)
		}
	}
	if o.Token == "-" {
		b, err := io.ReadAll(io.LimitReader(c.InOrStdin(), 16<<10))
		if o.Token = string(b); err != nil {
			return err
		}
	}
	if !c.Flags().Changed("token") {
		return nil
	}
	token, err := enrol.ParseRescueToken(o.Token)
	if token.Mistyped {
		fmt.Fprintln(c.ErrOrStderr(), "warning: the token is mistyped, unless version 0.4.0 or older created it; copy it again, and rebuild the image with --force")
	}
	return err
}

// findDaemonProgram returns the redoubtd that was installed with this program.
func findDaemonProgram() (string, error) {
	self, err := os.Executable()
	if err != nil {
		return "", err
	}
	path, err := exec.LookPath(filepath.Join(filepath.Dir(self), "redoubtd"))
	if err != nil {
		return "", &redoubt.Error{Op: "find redoubtd", Err: err, Hint: "install redoubtd in the same directory as redoubt"}
	}
	return path, nil
}
