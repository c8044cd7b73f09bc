package move

import (
	"github.com/beevik/etree"
	"libvirt.org/go/libvirtxml"

	"github.com/redoubt-dr/redoubt/internal/vm/libvirt"
)

// diskElement returns the element of a disk in a domain's XML, or nil.
func diskElement(def *etree.Document, target string) *etree.Element {
	for _, e := range def.FindElements("/domain/devices/disk/target") {
		if e.SelectAttrValue("dev", "") == target {
			return e.Parent()
		}
	}
	return nil
}

// diskXML returns the XML of a disk, "" if there is none.
func diskXML(def *etree.Document, target string) (text string) {
	if e := diskElement(def, target); e != nil {
		text, _ = etree.NewDocumentWithRoot(e.Copy()).WriteToString() // into memory
	}
	return text
}

// restore makes a disk's element what it was before the move.
func restore(k disk, e *etree.Element) error {
	was, err := libvirt.ParseTree(k.XML)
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
	next, err := libvirt.ParseTree(text)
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
