import type { Page } from "@playwright/test";
import { readFileSync } from "node:fs";
import { expect, test } from "./bed";
import { button, card, confirm, presentable } from "./operator";

async function download(page: Page): Promise<string> {
  const [file] = await Promise.all([page.waitForEvent("download"), button(page, "Download CSV").click()]);
  return readFileSync(await file.path(), "utf8");
}

test("events are filtered, followed, paged, verified and saved as text", async ({ page, site }) => {
  const markup = '=1+1,"<img src=x>';
  await site.protect("audited");
  await page.getByRole("link", { name: "Events" }).click();
  await page.getByLabel("Kind").selectOption("action");
  await page.getByLabel("Object").fill("audited");
  await page.keyboard.press("Enter");
  await expect(page).toHaveURL(/object=audited/);
  for (let i = 0; i < 26; i++) {
    await site.run("t1", "retention", "pin", "audited", `pin-${i}`);
    await site.run("t1", "retention", "unpin", "audited", `pin-${i}`);
  }
  await site.run("t1", "group", "pause", "audited", "--reason", markup);
  const rows = card(page, "Log").getByRole("listitem");
  await expect(rows.first()).toContainText(`on t1 paused group audited: ${markup}`);
  await expect(rows).toHaveCount(50);
  await button(page, "Older").click();
  await expect(rows).not.toHaveCount(50);
  await expect(rows.first()).toContainText(/pinned a recovery point|removed the pin/);
  await rows.first().locator("summary").click();
  await expect(rows.first()).toContainText(/pinPoint.*uid \d/i);
  await button(page, "Verify the log").click();
  await expect(card(page, "Integrity")).toContainText("The log is intact");
  await presentable(page);
  await site.run("t1", "group", "resume", "audited");

  await site.signIn(page, markup, "operator");
  await page.goto("/#/groups/audited");
  await button(page, "Add bookmark").click();
  await page.getByLabel("Name", { exact: true }).fill("signed");
  await confirm(page, "Add bookmark");
  await page.getByRole("link", { name: "Event log" }).click();
  await expect(card(page, "Log")).toContainText(`${markup} added the bookmark signed to group audited`);
  expect((await download(page)).match(/,UnpinPoint,.*,ok,/g)).toHaveLength(26);
});

test("the CSV file is the one that the command writes, and no cell is a formula", async ({ page, site }) => {
  const policy = '---\nname: sheet\ndescription: "=1+1, Zoë"\nmatch: {groups: {service: none}}\nrpo: 5m\n';
  await site.run("t1", "policy", "put", site.file("sheet.yaml", policy));
  await site.run("t1", "policy", "delete", "sheet");
  await page.goto("/#/events?kind=action&object=policy/sheet");
  await expect(card(page, "Log").getByRole("listitem")).toContainText(["removed policy sheet", "saved policy sheet"]);
  await page.getByLabel("From").fill("yesterday");
  await page.keyboard.press("Enter");
  await expect(page).toHaveURL(/since=\d{4}-/);
  const csv = await download(page);
  expect(csv).toContain(`,"'---\nname: sheet\ndescription: ""=1+1, Zoë""\n`);
  expect(csv).toBe(await site.run("t1", "events", "export", "--format=csv", "--kind=action", "--object=policy/sheet"));
});
