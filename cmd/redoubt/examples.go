package main

import (
	"strings"

	"github.com/spf13/cobra"
)

// examples returns, by command, what people type who have not used it before.
func examples() map[string]string {
	return map[string]string{
		"status":              "redoubt status --watch",
		"protect":             "redoubt protect /srv/images/data.img\nredoubt protect data=/dev/vg0/shop logs=/dev/vg0/wal --group shop --label tier=gold",
		"server rescue-image": "redoubt server rescue-image rescue.iso\nredoubt server rescue-image srv1.iso --address 192.0.2.9/24 --gateway 192.0.2.1 --token - --yes",
		"server protect":      "redoubt server protect\nredoubt server protect --exclude sdc --interval 30s --yes --wait",
		"vm protect":          "redoubt vm protect web\nredoubt vm protect db --to /srv/images --exclude vdc --set bookmark_every=1h",
		"group set":           "redoubt group set shop journal.max=16GiB bookmark_every=1h\nredoubt group set shop --unset journal.max --label tier=silver",
		"disk attach":         "redoubt disk attach shop data\nredoubt disk attach nbd://t1.example.org:10809/data",
		"points":              "redoubt points shop\nredoubt points shop --around 2026-03-01T12:00:00Z",
		"bookmark":            "redoubt bookmark shop before-upgrade --app\nredoubt bookmark --groups shop,billing month-end",
		"export":              "redoubt export --to data.img shop/data --at latest",
		"rescue":              "redoubt rescue /mnt/t1 /mnt/t2\nredoubt rescue /mnt/t1 /mnt/t2 --group shop --disk data --to data.img --key recovery-key.txt",
		"key generate":        "redoubt key generate /mnt/keys/storage.key",
		"key rotate":          "redoubt key rotate --key recovery-key.txt\nredoubt key verify --key new-recovery-key.txt",
		"failover test":       "redoubt failover test shop --at 2026-03-01T12:00:00Z\nredoubt failover cleanup shop",
		"failover planned":    "redoubt failover planned shop\nredoubt failover commit shop",
		"failover unplanned":  "redoubt failover unplanned shop --at latest\nredoubt failover change shop --at bookmark:before-upgrade\nredoubt failover commit shop",
		"failover move":       "redoubt failover move shop --to t2",
		"rollback":            "redoubt rollback shop --at latest-clean --dry-run\nredoubt rollback shop --at bookmark:before-upgrade",
		"reverse":             "redoubt reverse shop --wait\nredoubt failback shop",
		"failback":            "redoubt failback shop --all-steps",
		"check run":           "redoubt check run shop --script e2fsck",
		"retention set":       "redoubt retention plan shop --policy every=1h,1m=7d\nredoubt retention set shop every=1h,1m=7d",
		"retention lock":      "redoubt retention lock shop 14d --dry-run\nredoubt retention lock shop 14d",
		"retention hold":      "redoubt retention hold shop audit --until 2027-06-01T00:00:00Z",
		"safeguards set":      "redoubt safeguards set --delay 7d\nredoubt safeguards set --approvers alice,bob,keeper/carol",
		"policy put":          "redoubt policy dry-run gold.yaml\nredoubt policy put gold.yaml\nredoubt policy status",
		"host label":          "redoubt host label host1 env=prod rack-",
		"plan put":            "redoubt plan put shop.yaml\nredoubt plan dry-run shop\nredoubt plan test shop",
		"plan run":            "redoubt plan run shop --kind planned",
		"host install":        "redoubt host install root@t2 root@t3 --role target\nredoubt host install root@host1 alice@host2 --protect /srv/images/data.img",
		"token create":        "redoubt token create --uses 20 --approved --label env=prod\nredoubt token create --role operator --name alice",
		"console":             "redoubt console --server https://t1.example.org:7700 --identity alice",
		"console invite":      "redoubt console invite auditor --ttl 1d\nredoubt console invite alice --role operator",
		"host revoke":         "redoubt host revoke host1\nredoubt host revoke operator/alice",
		"ca issue":            "redoubt ca issue --ca ca --role target --name t1 --host t1.example.org --out t1\nredoubt ca issue --ca ca --role operator --name alice --out alice",
	}
}

// showExamples gives the commands of root their examples.
func showExamples(root *cobra.Command) {
	for path, text := range examples() {
		if c, _, err := root.Find(strings.Fields(path)); err == nil {
			c.Example = "  " + strings.ReplaceAll(text, "\n", "\n  ")
		}
	}
}
