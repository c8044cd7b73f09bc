import { expect, test } from "./bed";
import { act, button, card, confirm, equivalent, presentable } from "./operator";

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

test("a plan is written, run, confirmed from a phone and printed", async ({ page, site }) => {
  await page.getByRole("link", { name: "Plans" }).click();
  await expect(page.getByRole("link", { name: "webshop" })).toBeVisible();
  await presentable(page);
  await page.getByRole("link", { name: "New plan" }).click();
  await button(page, "YAML").click();
  const text = page.getByLabel("The plan in YAML");
  await text.fill(plan("drill", "wikki"));
  await expect(page.locator(".editor li").nth(5)).toContainText("wikki");
  await expect(button(page, "Save")).toBeDisabled();
  await presentable(page);
  await text.fill(plan("webshop", "wiki"));
  await button(page, "Save").click();
  await expect(card(page, "Definition").getByRole("alert")).toContainText("A plan named webshop already exists");
  await text.fill(plan("drill", "wiki"));
  await expect(button(page, "Save")).toBeEnabled();
  site.file("plan.yaml", plan("by-command", "wiki"));
  await site.follow("t1", await equivalent(page, "plan put"));
  await site.run("t1", "plan", "remove", "by-command");
  await button(page, "Save").click();

  await expect(card(page, "Start a run").locator(".steps > li")).toContainText(["Group wiki", "Confirmation ask"]);
  await presentable(page);
  await act(page, "Start test run");
  await expect(card(page, "Confirmation")).toContainText("Läuft <b>alles</b>?");
  await presentable(page);

  await page.setViewportSize({ width: 360, height: 740 });
  await page.getByRole("link", { name: "Overview" }).click();
  await expect(card(page, "Running jobs")).toContainText("of drill");
  await page.locator(".notice", { hasText: "drill/1" }).getByRole("link", { name: "Answer" }).click();
  await expect(button(page, "Confirm")).toBeInViewport();
  await button(page, "Confirm").click();
  await expect(card(page, "Record")).toContainText("2 of 2 done, 0 failed");
  await act(page, "Clean up");
  await expect(card(page, "Cleanup")).toContainText("Close wikiDone");

  await page.emulateMedia({ media: "print" });
  await expect(page.getByText(/Confirmed by .*alice/)).toBeVisible();
  await expect(page.getByRole("main")).toContainText("DoneTest failover");
  await expect(card(page, "Stage database")).toContainText(/Disk data as of .* UTC \(recovery point 1:/);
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
  await expect(page.getByText("Failovers still to commit or cancel")).toBeVisible();

  await button(page, "Cancel run").click();
  await page.getByRole("checkbox").check();
  await confirm(page, "Cancel run", "move");
  await expect(page.getByText("Undone", { exact: true })).toBeVisible();
  await expect(page.getByText("Failovers still to commit or cancel")).toBeHidden();
});

test("a planned run warns of a client, records a skipped step, and commits all groups", async ({ page, site }) => {
  await site.protect("front");
  await site.protect("back");
  await site.run("t1", "plan", "put", site.file("pair.yaml", plan("pair", "front\n      - name: back")));
  const client = await site.attach("s1", "front");
  const inUse = /disk data is in use/i;
  await page.goto("/#/plans/pair");
  await page.getByRole("radio", { name: /^Planned/ }).check();
  await button(page, "Start planned run").click();
  await expect(page.getByRole("dialog")).toContainText(inUse);
  await presentable(page);
  await page.getByLabel("Disconnect the clients").check();
  await confirm(page, "Start planned run", "pair");
  await act(page, "Refuse");
  client.destroy();
  await expect(card(page, "Stage database")).toContainText(inUse);

  await act(page, "Skip and resume", "pair");
  await expect(page.getByText("Ended, 1 step skipped")).toBeVisible();
  await expect(card(page, "Record")).toContainText("2 of 3 done, 0 failed, 1 skipped");
  await presentable(page);

  await page.getByRole("link", { name: "pair", exact: true }).click();
  await page.getByRole("radio", { name: /^Failback/ }).check();
  await expect(card(page, "Start a run")).toContainText("front: the group's failover is not committed");
  await expect(card(page, "Start a run")).not.toContainText("measured in");
  await presentable(page);
  await page.goBack();

  await act(page, "Commit all", "pair");
  await expect(page.getByText("Failovers still to commit or cancel")).toBeHidden();
  for (const group of ["front", "back"]) {
    await page.goto(`/#/groups/${group}/failover`);
    await expect(card(page, "History").getByRole("row")).toContainText([
      /CommitDone.*alice/,
      /Planned failoverDone.*run pair\/1, started by alice/,
    ]);
  }
});

test("an edit does not overwrite that of another operator", async ({ page, site }) => {
  const put = (group: string) =>
    site.run("t1", "plan", "put", site.file("both.yaml", plan("both", group).replaceAll("\n", "\r\n")));
  await put("wiki");
  await page.goto("/#/plans/both");
  await button(page, "Edit").click();
  await button(page, "YAML").click();
  const text = page.getByLabel("The plan in YAML");
  await expect(text).toHaveValue(plan("both", "wiki"));
  await text.fill(plan("both", "shop"));
  await put("mail");
  await expect(page.getByText("Version 2")).toBeVisible();
  await button(page, "Save").click();
  await expect(card(page, "Definition").getByRole("alert")).toContainText("version");
  await expect(text).toHaveValue(plan("both", "shop"));
  await button(page, "Discard changes").click();
  await expect(card(page, "Start a run")).toContainText("Group mail");
});
