import type { Page } from "@playwright/test";
import { expect, test } from "./bed";
import { act, button, card, confirm, presentable } from "./operator";
import type { Site } from "./site";

const stage = (page: Page) => page.locator("[aria-current=step]");

async function status(site: Site, node: string, group: string) {
  return (await site.json(node, "status")).groups.find(({ id }: { id: string }) => id === group);
}

test("test failover, planned failover, commit and failback", async ({ page, site }) => {
  await site.protect("orders");
  await page.getByRole("link", { name: "orders", exact: true }).click();
  await page.getByRole("link", { name: "Failover", exact: true }).click();

  await button(page, "Start test failover").click();
  await expect(card(page, "Open tests")).toContainText("nbd+unix:///data");
  await page.getByText("How to mount the disks").click();
  await expect(card(page, "Open tests")).toContainText(/as root on t1.*\/mnt\/orders-data.*umount/s);
  expect((await status(site, "t1", "orders")).writer).toBe("source/s1");
  await presentable(page);
  await act(page, "End test");
  await expect(card(page, "Open tests")).toBeHidden();

  await page.getByRole("radio", { name: /^Planned/ }).check();
  await page.getByLabel("Open the disks on").selectOption("t2");
  await expect(button(page, "Start planned failover")).toBeEnabled(); // press does not wait for that
  await expect(card(page, "Start a failover")).toContainText(/checks passed.*s1 is replicating/);
  await button(page, "Start planned failover").press("Enter");
  await expect(page.getByLabel("Type orders to confirm")).toBeFocused();
  await page.keyboard.type("order\n"); // not its name
  await confirm(page, "Start planned failover", "orders");
  await expect(stage(page)).toHaveText("Commit");
  await expect(card(page, "Planned failover").getByRole("listitem")).toHaveText(Array(6).fill(/Done/));
  expect((await status(site, "t1", "orders")).writer).toBe("target/t2");
  await presentable(page);

  await expect(page.getByText("New writes are at one site only")).toBeVisible();
  await page.getByRole("link", { name: "Overview" }).click();
  await expect(page.getByRole("row", { name: /^orders/ })).toContainText("One site");
  await expect(page.locator(".tiles")).toContainText("at one site only");
  await presentable(page);
  await page.goBack();

  await act(page, "Commit", "orders");
  await page.reload();
  await expect(card(page, "Return to the primary site")).toContainText("s1 is in sync");
  await expect(page.getByText(/^RPO [\d.]+ m?s$/)).toBeVisible();
  await button(page, "Fail back").click();
  await expect(page.getByRole("dialog")).toContainText(/checks passed.*can connect to s1/);
  await confirm(page, "Fail back", "orders");
  await expect(stage(page)).toHaveText("Choose");
  await expect(card(page, "History").getByRole("row")).toContainText([
    /FailbackDone.*alice/,
    /CommitDone.*alice/,
    /Planned failoverDone.*alice/,
  ]);
  await site.write("orders", 1);
});

test("an unplanned failover loses what the page has said", async ({ page, site }) => {
  await site.protect("ledger");
  await site.write("ledger", 10);
  const head = Number((await status(site, "s1", "ledger")).head.lsn);
  await page.goto(`/#/groups/ledger/failover?at=1:${head - 7}`);
  await expect(card(page, "Start a failover")).toContainText(/s1.* is still running/);

  await site.kill("s1");
  await button(page, "Start unplanned failover").click();
  await expect(page.getByRole("dialog")).toContainText(/7 later writes.*may still be running, isolate it/);
  await presentable(page);
  await confirm(page, "Start unplanned failover", "ledger");
  await expect(card(page, "Loss receipt")).toContainText("At least 7 writes lost");

  await expect(page).toHaveURL(/failover$/);
  await page.goto(`/#/groups/ledger/failover?at=1:${head - 3}`);
  await expect(page.getByText(`The failover has already opened point 1:${head - 7}`)).toBeVisible();
  await act(page, "Change point", "ledger");
  await expect(card(page, "Check the disks, then decide")).toContainText(`Point 1:${head - 3} stays in production`);
  await expect(card(page, "Loss receipt")).toContainText("At least 3 writes lost");
  await act(page, "Commit", "ledger");
  for (const point of [`1:${head - 5}`, `1:${head - 3}`]) {
    await page.goto(`/#/groups/ledger/failover?at=${point}`);
    await expect(card(page, "Is the data bad?")).toBeVisible();
    await act(page, "Change point", "ledger");
    await expect(page).toHaveURL(/failover$/);
  }

  await site.start("s1");
  await expect(card(page, "Loss receipt")).toContainText("Exactly 3 writes lost, 12.0 KiB");
  await page.getByText("List the writes").click();
  await expect(card(page, "Loss receipt").locator("td:first-child")).toHaveText([head - 2, head - 1, head].map(String));
  await act(page, "Replicate back", "ledger");
  await expect(card(page, "Return to the primary site")).toContainText("s1 is in sync");
  await presentable(page);
});

test("production is taken from a node that is lost", async ({ page, site }) => {
  await site.protect("tickets");
  await site.run("t3", "failover", "unplanned", "tickets");
  await site.run("t3", "failover", "commit", "tickets");
  await site.kill("t3");
  await page
    .getByRole("row", { name: /tickets.*Critical/ })
    .getByRole("link", { name: "Fail over" })
    .click();
  await expect(card(page, "Start a failover")).toContainText("This cannot be cancelled");
  await expect(async () => {
    const { cluster } = await site.json<{ cluster: { id: string; leader: boolean }[] }>("t1", "status");
    expect(cluster.find(({ leader }) => leader)?.id).toMatch(/t[12]/);
  }).toPass();
  await act(page, "Start unplanned failover", "tickets");
  await expect(card(page, "Return to the primary site")).toContainText("Production is on t1");

  await page.getByRole("link", { name: "Site", exact: true }).click();
  await expect(card(page, "Node t3")).toContainText("Down");
});

test.describe("in another time zone", () => {
  test.use({ timezoneId: "Asia/Tokyo" });

  test("a typed time is local, and a failover can be cancelled", async ({ page, site }) => {
    await site.protect("stock");
    await site.write("stock", 1);
    const { head } = await status(site, "s1", "stock");
    const between = new Date(Date.now() + 9 * 3600_000).toISOString().replace("T", " ").replace("Z", "");
    await page.goto("/#/groups/stock/failover?at=yesterday");
    await expect(card(page, "Start a failover").getByRole("alert")).toContainText("before the oldest recovery point");
    await expect(button(page, "Start unplanned failover")).toBeDisabled();

    await site.write("stock", 5);
    await page.getByLabel("EPOCH:LSN").fill(between);
    await expect(card(page, "Start a failover")).toContainText(`GMT+9 (recovery point 1:${head.lsn}).`);
    await act(page, "Start unplanned failover", "stock");
    await expect(card(page, "Unplanned failover").getByRole("listitem")).toHaveText([/Done/, /Done/]);
    await act(page, "Cancel failover", "stock");
    await expect(stage(page)).toHaveText("Choose");
    await expect(card(page, "Loss receipt")).toBeHidden();
    expect((await status(site, "t1", "stock")).writer).toBe("source/s1");
    await expect(page.getByRole("combobox", { name: "Recovery point" })).toHaveValue("latest");
  });
});
