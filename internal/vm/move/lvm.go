package move

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin"
	"github.com/redoubt-dr/redoubt/internal/base/shell"
)

// volumeGroup is one of LVM. Sizes are bytes.
type volumeGroup struct {
	Name    string `json:"vg_name"`
	Free    uint64 `json:"vg_free,string"`
	Extent  uint64 `json:"vg_extent_size,string"`
	volumes []string
}

func readVolumeGroup(ctx context.Context, name string) (*volumeGroup, error) {
	var answer struct {
		Report []struct {
			VG []volumeGroup
			LV []struct {
				Name string `json:"lv_name"`
			}
		}
	}
	if err := askTool(ctx, &answer, "lvm", "fullreport", "--reportformat=json", "--units=b", "--nosuffix", "--", name); err != nil {
		return nil, err
	}
	if len(answer.Report) != 1 || len(answer.Report[0].VG) != 1 {
		return nil, &redoubt.Error{Op: "find volume group", Object: name, Err: redoubt.ErrNotFound, Hint: "run vgs to see the volume groups"}
	}
	g := &answer.Report[0].VG[0]
	for _, v := range answer.Report[0].LV {
		g.volumes = append(g.volumes, v.Name)
	}
	return g, nil
}

func (g *volumeGroup) has(volume string) bool { return slices.Contains(g.volumes, volume) }

// placeInVolumeGroup gives each disk a logical volume.
func (pc *placer) placeInVolumeGroup(ctx context.Context) error {
	g, err := readVolumeGroup(ctx, pc.volumeGroup)
	if err != nil {
		return err
	}
	if need := sizeOf(pc.plan.Disks); need > g.Free {
		return refusal("extend the volume group, or choose a directory with --to DIR", "the new disks need %s in volume group %s, which has only %s free", admin.FormatSize(need), g.Name, admin.FormatSize(g.Free))
	}
	for i := range pc.plan.Disks {
		k := &pc.plan.Disks[i]
		if odd := k.Image.Size % g.Extent; odd != 0 {
			grow := fmt.Sprintf("virsh blockresize %s %s %dB", shell.Word(pc.domain.Name), k.Target, k.Image.Size-odd+g.Extent)
			if pc.plan.Direction == release {
				grow = "redoubt disk grow"
			}
			return refusal("choose a directory with --to DIR, or grow the disk with "+grow, "the size of disk %s is not a multiple of the extent size of volume group %s (%s)", k.Target, g.Name, admin.FormatSize(g.Extent))
		}
		k.Image.Path, k.Image.Volume = filepath.Join("/dev", g.Name, unused(pc.stem(k.Target), g.has)), true
		pc.announce(k, k.Image.Size, g.Free)
	}
	return nil
}

func (im image) volume() (group, name string) {
	return filepath.Base(filepath.Dir(im.Path)), filepath.Base(im.Path)
}

func createVolume(ctx context.Context, im image) error {
	group, name := im.volume()
	if g, err := readVolumeGroup(ctx, group); err != nil || g.has(name) {
		return err
	}
	return runTool(ctx, nil, "lvm", "lvcreate", "--yes", "--name", name, "--size", fmt.Sprintf("%db", im.Size), group)
}

func removeVolume(ctx context.Context, im image) error {
	group, name := im.volume()
	if g, err := readVolumeGroup(ctx, group); err != nil || !g.has(name) {
		return err
	}
	return runTool(ctx, nil, "lvm", "lvremove", "--yes", group+"/"+name)
}
