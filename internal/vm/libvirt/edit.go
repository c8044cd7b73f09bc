package libvirt

import (
	"context"
	"fmt"

	"github.com/beevik/etree"
	golibvirt "github.com/digitalocean/go-libvirt"

	"github.com/redoubt-dr/redoubt"
)

// WholeXML is Domain.XML with passwords: what can be edited and defined again.
func (c *Conn) WholeXML(ctx context.Context, name string) (string, error) {
	return fromDomain(ctx, c, "inspect VM", name, func(l *golibvirt.Libvirt, d golibvirt.Domain) (string, error) {
		return l.DomainGetXMLDesc(d, golibvirt.DomainXMLInactive|golibvirt.DomainXMLSecure)
	})
}

// ParseTree parses XML as a tree, which keeps what libvirtxml does not know.
func ParseTree(text string) (*etree.Document, error) {
	doc := etree.NewDocument()
	doc.WriteSettings.CanonicalText, doc.WriteSettings.CanonicalAttrVal = true, true // keeps line ends
	if err := doc.ReadFromString(text); err != nil || doc.Root() == nil {
		return nil, fmt.Errorf("cannot parse the VM's XML (%v): %w", err, redoubt.ErrInvalid)
	}
	return doc, nil
}

// Edit replaces a domain's persistent definition by what edit makes of it, if edit reports a change.
func (c *Conn) Edit(ctx context.Context, name string, edit func(*etree.Document) (changed bool, _ error)) error {
	old, err := c.WholeXML(ctx, name)
	if err != nil {
		return err
	}
	doc, err := ParseTree(old)
	if err != nil {
		return err
	}
	if changed, err := edit(doc); err != nil || !changed {
		return err
	}
	text, _ := doc.WriteToString() // into memory
	if err := c.Define(ctx, text); err != nil {
		return err
	}
	// A reload that reads the domain's file while libvirt is saving the new definition puts the old one
	// back, without an error. Defining it again is safe from that, because the file is new by then.
	if now, err := c.WholeXML(ctx, name); err != nil || now != old {
		return err
	}
	return c.Define(ctx, text)
}
