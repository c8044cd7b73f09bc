package demo

import (
	"fmt"

	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/site/states"
)

const samplePlan = `version: 1
name: back-office
description: Billing first, then mail and the wiki
stages:
  - name: accounts
    groups:
      - name: billing
  - name: staff
    groups:
      - name: mail
      - name: wiki
`

const sampleStandardPolicy = `name: standard
description: Defaults for all groups
rpo: 5m
retention: every=15m,1m=2h,1h=2d,1d=30d
`

const sampleGoldPolicy = showcasePolicy + `priority: 10
rpo: 30s
checks:
  - {script: e2fsck, every: 1h}
`

const sampleAlertScript = `#!/bin/sh
printf '%s\n' "$REDOUBT_ALERT_TEXT" >>"$(dirname "$0")/../alerts.log"
`

const (
	ordersFile = "orders/orders.csv"
	pricesFile = "sales/prices.csv"
	// invoiceCount is four times the number of encrypted files at which the detector raises an alert.
	invoiceCount = 400
)

var (
	customers = []string{"Harbour Cafe", "Linden Hotel", "Corner Bakery", "Station Kiosk", "Museum Bistro"}
	products  = []string{"Espresso beans", "Filter coffee", "Green tea", "Cocoa powder", "Oat milk", "Paper cups"}
)

// sampleFiles returns what a group's disk holds at first.
func sampleFiles(name string) files {
	all := files{"README.txt": []byte("These are sample files of the Redoubt demo.\n")}
	switch name {
	case group:
		all[ordersFile] = orders(10)
	case "wiki":
		all[pricesFile] = prices(1)
		all["sales/discounts.md"] = []byte("# Discounts\n\nHotels get 5 % from the tenth box.\n")
		all["handbook/on-call.md"] = []byte("# On call\n\nAlice takes odd weeks, and Bob even weeks.\n")
	case "mail":
		for i, customer := range customers {
			all[fmt.Sprintf("inbox/%d.eml", i+1)] = fmt.Appendf(nil, "From: %s <orders@example.org>\nSubject: %s\n\nPlease send two more boxes.\n", customer, products[i])
		}
	case "billing":
		for i := range invoiceCount {
			text := fmt.Appendf(nil, "Invoice %d for %s\n", 1001+i, customers[i%len(customers)])
			for line := range 90 {
				text = fmt.Appendf(text, "%2d x %-16s EUR %2d.50\n", 1+(i+line*7)%12, products[line%len(products)], 4+line%len(products))
			}
			all[fmt.Sprintf("invoices/%d.txt", 1001+i)] = text
		}
	}
	return all
}

// orders lists n orders, the newest first.
func orders(n int) []byte {
	text := []byte("order,customer,product\n")
	for i := n; i > 0; i-- {
		text = fmt.Appendf(text, "%d,%s,%s\n", 1000+i, customers[i%len(customers)], products[i%len(products)])
	}
	return text
}

func prices(version int) []byte {
	text := []byte("product,price\n")
	for i, product := range products[:3+version] {
		text = fmt.Appendf(text, "%s,%d.90\n", product, 12-2*i+version)
	}
	return text
}

// sampleMachines stands in for a hypervisor, which the demo does not have. The page says so.
func sampleMachines() *adminv1.ListMachinesResponse {
	machine := func(name, protection, capture string) *adminv1.InventoryMachine {
		return &adminv1.InventoryMachine{Name: name, State: "running", Protection: protection, Capture: capture,
			Disks: []*adminv1.InventoryDisk{{Target: "vda", Source: "/var/lib/libvirt/images/" + name + ".img"}}}
	}
	return &adminv1.ListMachinesResponse{Hosts: []*adminv1.HostInventory{{Host: "sample-kvm", State: states.InventoryListed,
		Machines: []*adminv1.InventoryMachine{
			machine("build", "unprotected", ""), machine("crm", "protected", "continuous"), machine("intranet", "protected", "snapshot"),
		}}}}
}
