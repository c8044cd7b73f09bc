#!/bin/sh
# The first process of a guest. It copies the root file system to LVM on the other disk, and
# installs GRUB for BIOS and UEFI.
set -ex
[ $$ = 1 ]
export PATH=/usr/sbin:/usr/bin DM_DISABLE_UDEV=1
pv=$(echo /dev/sd?3)
disk=${pv%3}
modprobe -a dm_mod efivarfs
mount -t efivarfs efivarfs /sys/firmware/efi/efivars
mount -t tmpfs lvm /etc/lvm
mkdir -p /run/lock
vgcreate vg "$pv"
for volume in root:480 swap:16 raw:64; do # as in image.go
	lvcreate -Zn -n "${volume%:*}" -L "${volume#*:}" vg
done
mkswap /dev/mapper/vg-swap
dd if="$(findmnt -no SOURCE /)" of=/dev/mapper/vg-root bs=4M iflag=direct oflag=direct
mount /dev/mapper/vg-root /mnt
mount "${disk}2" /mnt/boot/efi
grub-install --target=i386-pc --boot-directory=/mnt/boot --fonts= --install-modules='normal linux' "$disk"
grub-install --target=x86_64-efi --boot-directory=/mnt/boot --fonts= --install-modules='normal linux all_video' \
	--efi-directory=/mnt/boot/efi --bootloader-id=debian --no-uefi-secure-boot
rm -r /mnt/install /mnt/usr/lib/grub /mnt/usr/bin/grub-* /mnt/usr/sbin/grub-*
sync
fstrim /mnt
umount -R /mnt
echo installed
busybox poweroff -f
