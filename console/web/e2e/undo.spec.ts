import { execFileSync } from "node:child_process";
import { existsSync, writeFileSync } from "node:fs";
import { expect, test } from "./bed";
import { button, card, confirm, pictures, presentable } from "./operator";

const check = `#!/bin/sh
nbdcopy "$REDOUBT_DISK_1_URI" "$REDOUBT_SCRATCH/disk" || exit 75
e2fsck -p -E journal_only "$REDOUBT_SCRATCH/disk" >/dev/null
debugfs -R 'cat sales/2026/prices.csv' "$REDOUBT_SCRATCH/disk" 2>&1 | grep -x 'tea,4' || { echo 'the price is wrong'; exit 1; }
`;

test("undo mistakes without knowing their time", async ({ page, site }) => {
  test.skip(process.getuid?.() !== 0 || !existsSync("/dev/fuse"), "the host must mount its disk");
  test.slow();
  const sh = (script: string) => execFileSync("bash", ["-ec", script], { cwd: site.dir, stdio: "ignore" });
  const shot = (name: string) => page.screenshot({ path: test.info().outputPath(`${name}.png`), fullPage: true });
  const mount = `nbdfuse undo.fuse "nbd+unix:///data?socket=$PWD/s1/run/undo.sock" &
    until [ -e undo.fuse/nbd ]; do kill -0 $!; sleep .1; done; mount undo.fuse/nbd undo.mount`;
  const unmount = "umount -l undo.mount undo.fuse || true";
  sh("mkdir undo.fuse undo.mount; PATH=$PATH:/sbin mke2fs -q -t ext4 undo.img 16M");
  writeFileSync(`${site.dir}/checks/prices`, check, { mode: 0o700 });
  const small = ["--set", "journal.max=64MiB", "--set", "journal.segment=4MiB"];
  await site.run("s1", "group", "create", "undo", `data=${site.dir}/undo.img`, ...small);
  await site.write("undo", 0);
  sh(mount);
  try {
    sh(`cd undo.mount; mkdir -p sales/2026; save() { echo $2 >sales/$1; sync -f .; sleep 1; }
      save 2026/prices.csv tea,4; save letter.txt draft; save offer.txt offer; save notes.txt notes; save letter.txt final
      rm sales/{letter,offer}.txt; for i in 1 2 3 4 5; do save notes.txt $i; done; save 2026/prices.csv tea,900; save notes.txt more`);
    await site.write("undo", 0);

    await test.step("deleted files", async () => {
      await page.goto("/#/groups/undo/files?path=data/sales");
      await page.getByRole("link", { name: "Deleted files" }).click();
      await expect(page.locator("tbody bdi")).toHaveText(["letter.txt", "offer.txt"]);
      await page.getByLabel("Select letter.txt").check();
      await page.getByLabel("Select offer.txt").check();
      await button(page, "Restore selected").click();
      await confirm(page, "Restore to s1");
      await expect(page.getByText("Restored to")).toHaveCount(2);
      sh("cd undo.mount; grep final redoubt-restored-*/letter.txt; grep offer redoubt-restored-*/offer.txt");
      await shot("deleted");
      await presentable(page);
    });

    await test.step("a search, and versions", async () => {
      await page.goto("/#/groups/undo/files?path=data");
      await page.getByLabel("Part of a name").fill("PRICE");
      await button(page, "Search here and below").click();
      await expect(page.locator("tbody bdi")).toHaveText(["sales/2026/prices.csv"]);
      await shot("search");
      await page.getByRole("link", { name: "Versions" }).click();
      await page.getByRole("row", { name: /\b6 B/ }).getByRole("button", { name: "Restore" }).click();
      await confirm(page, "Restore to s1");
      sh("grep -x tea,4 undo.mount/redoubt-restored-*/prices.csv");
      await page.getByRole("row", { name: /\b8 B/ }).getByRole("button", { name: "Changes" }).click();
      await expect(page.locator(".lines .good .line")).toHaveText(["tea,900"]);
      await pictures(page, "versions");
      await presentable(page);
    });

    await test.step("a planned failover asks about the mount", async () => {
      await page.goto("/#/groups/undo/failover");
      await page.getByRole("radio", { name: /^Planned/ }).check();
      await button(page, "Start planned failover").click();
      const dialog = page.getByRole("dialog");
      await dialog.getByLabel("Type undo to confirm").fill("undo");
      await button(dialog, "Start planned failover").click();
      await expect(dialog.getByLabel("Disconnect the clients")).toBeFocused();
      await shot("clients");
      await button(dialog, "Back").click();
    });
  } finally {
    sh(unmount);
  }

  await page.getByRole("link", { name: "Undo", exact: true }).click();
  const question = page.getByLabel("A recovery point is good if");
  await test.step("a question about a file leads to the file", async () => {
    await question.selectOption("contains");
    await page.getByLabel("File", { exact: true }).fill("/data/sales/2026/prices.csv");
    await page.getByLabel("Text", { exact: true }).fill("tea,4");
    await button(page, "Start search").click();
    await expect(card(page, "Find the last good point")).toContainText("Last good point:", { timeout: 120_000 });
    await pictures(page, "question");
    await presentable(page);
    await page.getByRole("link", { name: "View or restore the file" }).click();
    await expect(page.locator(".line")).toHaveText(["tea,4"]);
    await expect(button(page, "Restore")).toBeVisible();
    await page.goBack();
  });

  await question.selectOption("script");
  await page.getByLabel("Script").fill("prices");
  await button(page, "Start search").click();
  await expect(card(page, "Find the last good point")).toContainText("Last good point:", { timeout: 120_000 });
  await button(page, "Roll back").click();
  await confirm(page, "Roll back", "undo");
  await expect(page.getByText("Rolled back to recovery point")).toBeVisible();
  await shot("rollback");
  await presentable(page);
  sh(mount);
  try {
    sh("cd undo.mount/sales; grep -x tea,4 2026/prices.csv; grep -x 5 notes.txt");
  } finally {
    sh(unmount);
  }

  await page.goto("/#/");
  await expect(page.locator(".tiles")).toContainText(/Free space.*iB.*least on t/);
  await shot("overview");
});
