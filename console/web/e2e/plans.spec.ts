import { expect, test } from "./bed";
import { act, button, card, confirm, presentable } from "./operator";

const plan = (name: string, group: string) => `version: 1
name: ${name}
stages:
  - name: database
    groups:
      - name: ${group}
  - name: users
    post:
      - name: ask
        confirm: Läuft <b>alles</b>?
`;

test("a plan is written, run, confirmed from a phone and printed", async ({ page }) => {
  await page.getByRole("link", { name: "Plans" }).click();
  await expect(page.getByRole("link", { name: "webshop" })).toBeVisible();
  await presentable(page);
  await page.getByRole("link", { name: "New plan" }).click();
  const text = page.getByLabel("The plan in YAML");
  await text.fill(plan("drill", "wikki"));
  await expect(page.locator(".editor li").nth(5)).toContainText("wikki");
  await expect(button(page, "Save")).toBeDisabled();
  await presentable(page);
  await text.fill(plan("webshop", "wiki"));
  await button(page, "Save").click();
  await expect(card(page, "Text").getByRole("alert")).toContainText("There is a plan webshop already");
  await text.fill(plan("drill", "wiki"));
  await button(page, "Save").click();

  await expect(card(page, "Dry run").getByRole("listitem")).toContainText(["Group wiki", "Confirmation ask"]);
  await presentable(page);
  await act(page, "Start test run");
  await expect(card(page, "Confirmation")).toContainText("Läuft <b>alles</b>?");
  await presentable(page);

  await page.setViewportSize({ width: 360, height: 740 });
  await page.getByRole("link", { name: "Overview" }).click();
  await page.locator(".notice", { hasText: "drill/1" }).getByRole("link", { name: "Answer" }).click();
  await expect(button(page, "Confirm")).toBeInViewport();
  await button(page, "Confirm").click();
  await expect(card(page, "Record")).toContainText("2 of 2 done, 0 failed");
  await act(page, "Clean up");
  await expect(card(page, "Cleanup")).toContainText("Close wikiDone");

  await page.emulateMedia({ media: "print" });
  await expect(page.getByText(/Confirmed by .*alice/)).toBeVisible();
  await expect(page.getByRole("main")).toContainText("DoneTest failover");
  await expect(card(page, "Stage database")).toContainText(/Disk data in the state of .* UTC, last write 1:/);
  await expect(page.getByText("Printed by alice")).toBeVisible();
  await expect(page.getByRole("button")).toHaveCount(0);
});

test("a refused confirmation stops a run, which is then taken back", async ({ page, site }) => {
  await site.protect("crm");
  await site.run("t1", "plan", "put", site.file("move.yaml", plan("move", "crm")));
  await page.goto("/#/plans/move");
  await page.getByRole("radio", { name: /^Planned/ }).check();
  await act(page, "Start planned run", "move");
  await act(page, "Refuse");
  await expect(card(page, "Stage users")).toContainText(/Refused by .*alice/);
  await expect(button(page, "Resume")).toBeVisible();
  await expect(page.getByText("Still to commit or cancel")).toBeVisible();

  await button(page, "Cancel run").click();
  await page.getByRole("checkbox").check();
  await confirm(page, "Cancel run", "move");
  await expect(page.getByText("Undone", { exact: true })).toBeVisible();
  await expect(page.getByText("Still to commit or cancel")).toBeHidden();
});

test("an edit does not overwrite that of another operator", async ({ page, site }) => {
  const put = (group: string) =>
    site.run("t1", "plan", "put", site.file("both.yaml", plan("both", group).replaceAll("\n", "\r\n")));
  await put("wiki");
  await page.goto("/#/plans/both");
  await button(page, "Edit").click();
  const text = page.getByLabel("The plan in YAML");
  await expect(text).toHaveValue(plan("both", "wiki"));
  await text.fill(plan("both", "shop"));
  await put("mail");
  await expect(page.getByText("Version 2")).toBeVisible();
  await button(page, "Save").click();
  await expect(card(page, "Text").getByRole("alert")).toContainText("version");
  await expect(text).toHaveValue(plan("both", "shop"));
  await button(page, "Discard changes").click();
  await expect(card(page, "Dry run")).toContainText("Group mail");
});
