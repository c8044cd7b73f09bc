package move

import (
	"context"
	"fmt"

	"github.com/beevik/etree"
	"libvirt.org/go/libvirtxml"

	"github.com/redoubt-dr/redoubt"
)

// definition is a domain's XML as a tree, which keeps what libvirtxml does not know.
type definition struct{ *etree.Document }

func parse(text string) (definition, error) {
	doc := etree.NewDocument()
	doc.WriteSettings.CanonicalText, doc.WriteSettings.CanonicalAttrVal = true, true // line ends stay
	if err := doc.ReadFromString(text); err != nil || doc.Root() == nil {
		return definition{}, fmt.Errorf("cannot parse the VM's XML (%v): %w", err, redoubt.ErrInvalid)
	}
	return definition{doc}, nil
}

func (m *mover) definition(ctx context.Context) (definition, error) {
	text, err := m.virt.WholeXML(ctx, m.name)
	if err != nil {
		return definition{}, err
	}
	return parse(text)
}

// redefine changes the elements of some disks in the persistent definition, all or none.
func (m *mover) redefine(ctx context.Context, disks []disk, change func(disk, *etree.Element) error) error {
	old, err := m.virt.WholeXML(ctx, m.name)
	if err != nil {
		return err
	}
	def, err := parse(old)
	if err != nil {
		return err
	}
	for _, k := range disks {
		e := def.element(k.Target)
		if e == nil {
			return m.changed(k)
		}
		if err := change(k, e); err != nil {
			return err
		}
	}
	text, err := def.WriteToString()
	if err != nil {
		return err
	}
	return m.virt.Redefine(ctx, m.name, old, text)
}

func (d definition) element(target string) *etree.Element {
	for _, e := range d.FindElements("/domain/devices/disk/target") {
		if e.SelectAttrValue("dev", "") == target {
			return e.Parent()
		}
	}
	return nil
}

// disk returns the XML of a disk, "" if there is none.
func (d definition) disk(target string) (text string) {
	if e := d.element(target); e != nil {
		text, _ = etree.NewDocumentWithRoot(e.Copy()).WriteToString() // into memory
	}
	return text
}

// restore makes a disk's element what it was before the move.
func restore(k disk, e *etree.Element) error {
	was, err := parse(k.XML)
	if err == nil {
		e.Parent().InsertChildAt(e.Index(), was.Root())
		e.Parent().RemoveChild(e)
	}
	return err
}

// repoint gives a disk's element the storage of another. What the guest sees stays.
func repoint(e *etree.Element, to libvirtxml.DomainDisk) error {
	text, err := to.Marshal()
	if err != nil {
		return err
	}
	next, err := parse(text)
	if err != nil {
		return err
	}
	for _, path := range []string{"source", "backingStore", "auth", "driver/metadata_cache"} {
		if old := e.FindElement(path); old != nil {
			old.Parent().RemoveChild(old)
		}
	}
	e.CreateAttr("type", next.Root().SelectAttrValue("type", ""))
	e.AddChild(next.Root().SelectElement("source"))
	driver := e.SelectElement("driver") // libvirt gives each disk one
	for _, key := range []string{"error_policy", "rerror_policy", "discard_no_unref"} {
		driver.RemoveAttr(key)
	}
	for _, a := range next.Root().SelectElement("driver").Attr {
		driver.CreateAttr(a.Key, a.Value)
	}
	return nil
}
