package source

import (
	"errors"
	"fmt"
	"os"

	"github.com/redoubt-dr/redoubt"
)

// refuseReplaced fails if another file has taken the place of a disk's image. Closing the disk would
// delete the real image, and leave a file that looks like it but lacks writes.
func (in *interference) refuseReplaced(op string, d redoubt.Disk) error {
	_ = in.inspect() // it fails only to record a suspicion
	in.inspecting.Lock()
	defer in.inspecting.Unlock()
	im := in.watched()[d.ID]
	if im == nil || !im.last.Detached || im.last.Name != "" {
		return nil
	}
	if _, err := os.Stat(im.Path()); err == nil {
		return &redoubt.Error{Op: op, Object: string(in.cfg.Name),
			Err: obstacle("image %s of disk %s was replaced, and the file that is now at that path lacks the later writes", im.Path(), d.Name),
			Hint: fmt.Sprintf("stop the disk's clients, and save the disk under another name with nbdcopy 'nbd+unix:///%s?socket=%s' FILE. Then move %s away and try again",
				d.Name, in.exports.socket, im.Path())}
	}
	return nil
}

// imagesAltered returns why the files at the images' paths may not hold what clients wrote, or nil.
func (g *Group) imagesAltered() error {
	if !g.watchesDisks {
		return nil
	}
	err := g.interference.inspect()
	switch problems, st := g.ImageProblems(), g.verify.status(); {
	case len(problems) > 0:
		return errors.New(problems[0].Text)
	case st.Suspicion != "":
		return errors.New(st.Suspicion)
	case differs(st.Last):
		return errors.New("the last verification found that they differ from the secondary site")
	}
	return err
}
