import { readFileSync } from "node:fs";
import { expect, test } from "./bed";
import { button, card, confirm, presentable } from "./operator";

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
  const rows = card(page, "Log").locator("tbody tr");
  await expect(rows.first()).toContainText("PauseGroup");
  await expect(rows).toHaveCount(50);
  await button(page, "Older").click();
  await expect(rows).not.toHaveCount(50);
  await expect(rows.first()).toContainText(/pinPoint/i);
  await rows.first().locator("summary").click();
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
  await expect(card(page, "Log")).toContainText(markup);
  const [download] = await Promise.all([page.waitForEvent("download"), button(page, "Download CSV").click()]);
  const csv = readFileSync(await download.path(), "utf8");
  expect(csv.match(/"UnpinPoint"[^\r]*"ok"/g)).toHaveLength(26);
  expect(csv).toContain('"operator/=1+1,""<img src=x>"');
});
