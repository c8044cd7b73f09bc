import type { Locator, Page } from "@playwright/test";
import { expect, test } from "./bed";
import { act, button, card, confirm, part, presentable } from "./operator";

const preview = (page: Page) => page.getByRole("dialog").locator(".preview pre");
const command = (page: Page) => part(page, "Equivalent command").locator("pre");

const showsScreen = (within: Locator) => expect(within.getByRole("img")).not.toHaveJSProperty("naturalWidth", 0);

test("a machine shows its boot check, its test and its failover", async ({ page, site }) => {
  await expect(page.getByRole("row", { name: "vm1" })).toContainText("VM off");

  await page.getByRole("link", { name: "VMs and servers" }).click();
  const other = page.getByRole("row", { name: /^vm2/ });
  await expect(other).toContainText("Not protected");
  await button(other, "Protect").click();
  await button(page, "Preview").click();
  await expect(preview(page)).toContainText("vda");
  await presentable(page);
  await confirm(page, "Protect");
  await expect(other).toContainText("Protected");
  expect(await site.run("s1", "group", "list")).toContain("vm2");
  await presentable(page);

  await button(other, "Release").click();
  await button(page, "Preview").click();
  await expect(preview(page)).toContainText("vm2-vda.img");
  await expect(command(page)).toHaveText("sudo redoubt vm release vm2 --host s1");
  await presentable(page);
  await confirm(page, "Release", "vm2");
  await expect(other).toContainText("Not protected");

  // This daemon was not started by systemd, so the preview is refused.
  await button(card(page, "Whole servers"), "Protect server").click();
  await page.getByLabel("Disks to exclude").fill("sdb, sdc");
  await expect(command(page)).toHaveText("sudo redoubt server protect --host s1 --exclude sdb,sdc");
  await button(page, "Preview").click();
  await expect(page.getByRole("dialog")).toContainText(/does not run systemd|was not started by/);
  await presentable(page);
  await button(page, "Back").click();

  const kept = page.getByRole("row", { name: /^vm3/ });
  await button(kept, "Protect").click();
  await page.getByLabel("Capture").selectOption("snapshot");
  await page.getByLabel("Interval").fill("7s");
  await button(page, "Preview").click();
  await expect(preview(page)).toContainText("captured by snapshots");
  await expect(command(page)).toHaveText("sudo redoubt vm protect vm3 --host s1 --capture snapshot --interval 7s");
  await presentable(page);
  await confirm(page, "Protect");
  await expect(kept).toContainText("By snapshots");
  await kept.getByRole("link", { name: "vm3" }).click();
  await expect(page.getByText(/snapshot every 7/)).toBeVisible();
  await page.goto("/#/groups/vm3/failover?kind=unplanned");
  await expect(page.getByText("Everything that the machine has written since this snapshot")).toBeVisible();

  await site.run("t1", "check", "run", "vm1", "--boot");
  await page.goto("/#/groups/vm1/failover");
  await expect(card(page, "Last boot check")).toContainText("Passed");

  await expect(card(page, "Open tests")).toBeHidden();
  await button(page, "Start test failover").click();
  await expect(card(page, "Open tests")).toContainText("nbd+unix");
  const tested = page.getByRole("region", { name: "VM of test" }).last();
  await expect(tested).toContainText("ReadyRunnert1");
  await showsScreen(tested);
  await expect(card(page, "Open tests")).toContainText(/vda, 16.0 MiB, [1-9] client/);
  await presentable(page);
  await showsScreen(card(page, "Last boot check"));
  await act(page, "End test");
  await expect(tested).toBeHidden();

  await site.run("t1", "vm", "map", "--group", "vm1", "address.10.0.0.5=10.1.0.7/24");
  await expect(card(page, "Addresses after a failover")).toContainText("10.0.0.510.1.0.7/24");
  await expect(card(page, "Addresses after a failover")).toContainText("not known to have the unit");
  await page.getByRole("radio", { name: "Unplanned" }).check();
  await expect(page.getByText("Addresses: 10.0.0.5 becomes 10.1.0.7/24").first()).toBeVisible();
  await presentable(page);
  await page.getByLabel("Start the VM").uncheck();
  await act(page, "Start unplanned failover", "vm1");
  await button(page, "Change point").click();
  await expect(page.getByLabel("Start the VM")).not.toBeChecked();
  await page.getByLabel("Start the VM").check();
  await confirm(page, "Change point", "vm1");
  await expect(card(page, "Virtual machine")).toContainText("ReadyRunnert1Domainvm1");
  await expect(card(page, "Addresses in use")).toContainText("10.1.0.7/24");

  await page.goto("/#/reports");
  await expect(card(page, "Current addresses")).toContainText("Address 10.0.0.5 becomes 10.1.0.7/24");
});
